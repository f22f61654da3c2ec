//go:build synctests

package slips

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/node"
	"lockstep/internal/testkit/raftwire"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/testdir"
)

// withSurvivor runs a test on three healthy nodes with short Raft logs. The first one will survive.
func withSurvivor(t *testing.T, test func(*recoveryRound)) {
	dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
	synctest.Test(t, func(t *testing.T) {
		r := &recoveryRound{round: newRound(t, 1, plan{Nodes: 3, Groups: 3, ShortLogs: true}, dir)}
		r.survivor, r.apps = r.machines[0], newApplications(r.round)
		r.net.Intercept(func(from, to int32) (there, back simnet.Relay) {
			if from == to || from >= writersHost {
				return simnet.Unchanged, simnet.Unchanged
			}
			return raftwire.Relays(r.dropIfLagging)
		})
		defer r.close(artifacts)
		defer r.apps.stop()

		for _, m := range r.machines {
			m.start()
		}
		r.heal()
		test(r)
	})
}

func (r *recoveryRound) produceTo(c *kgo.Client, topic string, records, size int) {
	for i := range records {
		value := fmt.Sprint(i, time.Now().UnixNano(), strings.Repeat("x", size))
		r.must(c.ProduceSync(context.Background(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	}
}

// outgrowRaftLog writes so much to a topic that only the brokers have its first records.
func (r *recoveryRound) outgrowRaftLog(topic string) {
	c, done := r.apps.newClient(r.apps.writing)
	defer done()
	for range 8 {
		r.produceTo(c, topic, 20, 8000)
		r.pass(2 * time.Second)
	}
}

// beginTransaction writes a record to each topic, through a node that will be lost.
func (r *recoveryRound) beginTransaction(id string, topics ...string) *kgo.Client {
	c, _ := r.apps.newClient(r.apps.writing, kgo.SeedBrokers(r.lost()[0].address(kafkaPort)), kgo.TransactionalID(id), kgo.TransactionTimeout(5*time.Minute))
	r.must(c.BeginTransaction())
	for _, topic := range topics {
		r.produceTo(c, topic, 1, 1)
	}
	r.pass(2 * time.Second)
	return c
}

// cutSurvivorFrom keeps all later entries of a Raft group from the survivor.
func (r *recoveryRound) cutSurvivorFrom(group uint32) {
	r.setLag(map[uint32]time.Time{group: time.Now()})
	r.pass(5 * time.Second)
}

func (r *recoveryRound) stopAllButSurvivorsBroker() {
	for _, m := range r.machines {
		m.stopNode()
	}
	for _, m := range r.lost() {
		m.stopBroker()
	}
	r.setLag(nil)
}

func (r *recoveryRound) runRecover() error {
	_, err := node.Recover(r.survivor.host, r.survivor.config(), "test", r.log.Named("recover"), node.RecoverOptions{})
	return err
}

// endsAt reports whether the survivor serves the first partition of a topic up to an offset, with no transaction open.
func (r *recoveryRound) endsAt(topic string, end int64) bool {
	resp, err := ask[*kmsg.ListOffsetsResponse](r.survivor, kafkaPort, &kmsg.ListOffsetsRequest{Version: 2, ReplicaID: -1, IsolationLevel: 1,
		Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}}}}})
	return err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 && resp.Topics[0].Partitions[0].Offset == end
}

// The marker of one transaction can never be written, because the survivor's broker has lost that topic.
func TestRecoverBesideAnOfflinePartition(t *testing.T) {
	withSurvivor(t, func(r *recoveryRound) {
		m := r.survivor
		r.createTopics(topic{"offline", 1, nil}, topic{"healthy", 1, nil})
		r.outgrowRaftLog("offline")
		r.beginTransaction("stuck", "offline")
		r.cutSurvivorFrom(0)
		r.beginTransaction("unknown-to-the-catalog", "healthy")
		r.stopAllButSurvivorsBroker()
		_, err := ask[*kmsg.DeleteTopicsResponse](m, brokerPort, &kmsg.DeleteTopicsRequest{Version: 3, TopicNames: []string{"offline"}, TimeoutMillis: 1000})
		r.must(err)

		r.must(r.runRecover())
		m.startNode()
		r.awaitApplications("the healthy topic has its marker", func() bool { return r.endsAt("healthy", 2) })
		r.awaitApplications("a transactional producer can start", func() bool {
			resp, err := ask[*kmsg.InitProducerIDResponse](m, kafkaPort, &kmsg.InitProducerIDRequest{Version: 1, TransactionalID: new("new"), TransactionTimeoutMillis: 10000})
			return err == nil && resp.ErrorCode == 0
		})
		if m.node.Status().Healthy {
			r.t.Error("no partition is offline")
		}
	})
}

// Whichever Raft group has missed a commit, the survivor's broker gets a commit marker in every partition.
func TestRecoverCompletesACommit(t *testing.T) {
	for group := range uint32(3) {
		t.Run(fmt.Sprint("group-", group), func(t *testing.T) {
			withSurvivor(t, func(r *recoveryRound) {
				topics := []string{"a", "b", "c"} // one in each Raft group
				for _, name := range topics {
					r.createTopics(topic{name, 1, nil})
				}
				c := r.beginTransaction("committed", topics...)
				r.cutSurvivorFrom(group)
				r.must(c.EndTransaction(context.Background(), kgo.TryCommit))
				r.pass(2 * time.Second)
				r.stopAllButSurvivorsBroker()

				r.must(r.runRecover())
				r.survivor.startNode()
				r.awaitApplications("the recovered node is healthy", func() bool { return r.survivor.node.Status().Healthy })
				for _, name := range topics {
					r.awaitApplications("topic "+name+" has its marker", func() bool { return r.endsAt(name, 2) })
				}

				reader, done := r.apps.newClient(r.apps.writing, kgo.SeedBrokers(r.survivor.address(kafkaPort)), kgo.ConsumeTopics(topics...),
					kgo.FetchIsolationLevel(kgo.ReadCommitted()))
				defer done()
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				for read := 0; read < len(topics); read += reader.PollFetches(ctx).NumRecords() {
					if ctx.Err() != nil {
						r.t.Fatalf("the transaction is committed in %d of %d topics", read, len(topics))
					}
				}
			})
		})
	}
}

// The survivor's data_dir is an older copy. The recovery is refused, and its advice brings all records back.
func TestRecoverRefusesAnOldDataDir(t *testing.T) {
	withSurvivor(t, func(r *recoveryRound) {
		m := r.survivor
		r.createTopics(topic{"a", 1, nil})
		c, done := r.apps.newClient(r.apps.writing)
		r.produceTo(c, "a", 10, 1)
		m.stopNode()
		old := m.dataDir() + ".old"
		r.must(os.CopyFS(old, os.DirFS(m.dataDir())))
		m.startNode()
		r.heal()
		r.produceTo(c, "a", 10, 1)
		done()
		r.pass(3 * time.Second)
		r.stopAllButSurvivorsBroker()
		r.must(os.RemoveAll(m.dataDir()))
		r.must(os.Rename(old, m.dataDir()))

		if err := r.runRecover(); err == nil || !strings.Contains(err.Error(), "only-copy.md") {
			r.t.Fatalf("the result of the recovery is %v", err)
		}

		r.must(os.Rename(m.dataDir(), old))
		r.must(os.Mkdir(m.dataDir(), 0o700))
		r.must(os.WriteFile(filepath.Join(m.dataDir(), "new-cluster"), nil, 0o600))
		r.plan.sets = []string{fmt.Sprintf("raft.peers=%d=%s", m.id, simnet.Address(m.id)), "topics.adopt=ask"}
		m.startNode()
		r.awaitApplications("the topic waits for its adoption", func() bool { return bytes.Contains(m.admin(http.MethodGet, "/foreign"), []byte(`"a"`)) })
		r.tell("adopt: %s", m.admin(http.MethodPost, "/adopt?topic=a"))
		r.awaitApplications("all records are served", func() bool { return r.endsAt("a", 20) })
	})
}
