//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const pageToken = "the-token-of-the-status-page"

// lists clicks through the views of TestStatusPage's cluster.
func (w *statusPage) lists(c *harness.Cluster) {
	w.visit("?view=raft")
	w.waitText("#groups", "group 0", "group 1 ★ node 2", "group 2")
	w.waitText("#peers", "raft "+c.Node(3).RaftAddr())
	w.look("status-raft")

	w.click("#tab-topics")
	w.waitMatch("#topics", `orders 6 24\.\d MiB \S+ groups 0, 1, 2 nodes 1, 2, 3 ● 3 of 3`, `payments 3 \S+ \S+ [1-9]`)
	w.click("#topics tbody a")
	w.waitMatch("#partitions", `5 0 256 4\.\d MiB \S+ group \d node \d ● 3 of 3 on nodes 1, 2, 3`)
	w.look("status-topic")

	w.click("#tab-groups")
	w.waitText("#consumers", "billing ● Stable 1", "shipping ○ Empty 0 100 1")
	w.click("#consumers tbody a")
	w.waitMatch("#offsets", `payments/2 \d`)
	w.waitText("#members", "billing-app")
	w.look("status-group")
}

// No view grows with the cluster, and every topic can be found.
func TestStatusPageWithManyPartitions(t *testing.T) {
	c, w := pageCluster(t, harness.ClusterOpts{})
	const topics, partitions = 200, 50
	for first := 0; first < topics; first += 20 {
		createNumberedTopics(t, c.Node(1), first, first+20, partitions)
	}
	c.WaitHealthy()
	runPageClients(t, c, "events-003", "billing")

	w.visit("?view=topics")
	w.waitMatch("#topics", `events-003 50 \S+ \S+ [1-9]`, "1 to 25 of 200")
	w.waitText("#tiles", "Under-replicated 0 of 10 000 partitions", "Not ready 0 of")
	w.look("status-10000-partitions")

	w.click("a[rel=next]")
	w.waitText("#topics", "events-025", "26 to 50 of 200")

	// What is typed outlasts a refresh.
	w.typeInto("#filter", "s-1")
	w.run(`document.querySelector(".seen").textContent = "old"`, nil)
	w.waitText(".seen", "as node 1 sees it")
	w.typeInto("#filter", "9"+enterKey)
	w.waitText("#topics", "Complete events-190")

	for _, query := range []string{"", "?view=topics&sort=Size", "?topic=events-003", "?group=billing", "?view=raft"} {
		w.visit(query)
		var load struct{ DecodedBodySize, ResponseEnd, DomComplete float64 }
		w.run(`return performance.getEntriesByType("navigation")[0].toJSON()`, &load)

		t.Logf("/%s: %.0f KiB, received after %.0f ms, loaded after %.0f ms", query, load.DecodedBodySize/1024, load.ResponseEnd, load.DomComplete)
		if load.DecodedBodySize == 0 || load.DecodedBodySize > 128<<10 {
			t.Errorf("/%s has %.0f bytes", query, load.DecodedBodySize)
		}
	}
}

func TestStatusPageTakesTheToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(pageToken), 0o600); err != nil {
		t.Fatal(err)
	}
	c, w := pageCluster(t, harness.ClusterOpts{Witness: true, Settings: func(*harness.Node) []string { return []string{"admin.token_file=" + file} }})
	c.CreateTopic(c.Node(1), "payroll", 1)

	w.from = c.Node(3)
	w.visit("")
	w.typeInto("#token", "not-this-€"+enterKey)
	w.waitText("#locked", "Refused")
	w.waitMatch("#topics", "^$")
	w.waitMatch("#nodes", "^$")
	w.look("status-token")

	w.typeInto("#token", pageToken+enterKey)
	w.waitText("#topics", "payroll")
	w.waitText(".top", "as node 3 sees it")
	w.look("status-logged-in")
	w.click("#topics tbody a")
	w.waitText("#partitions", "2 of 2")

	w.click("#forget")
	w.waitText("#locked", "This page needs the admin token")
	w.unnoticed()

	var kept int
	w.run(`return sessionStorage.length + localStorage.length + document.cookie.length`, &kept)
	if kept != 0 {
		t.Error("the browser still keeps something")
	}
}

func createNumberedTopics(t *testing.T, n *harness.Node, from, to int, partitions int32) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 5
	for i := from; i < to; i++ {
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: fmt.Sprintf("events-%03d", i), NumPartitions: partitions, ReplicationFactor: 3})
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, n.KafkaAddr(), req)
	if err != nil {
		t.Fatal(err)
	}

	for _, topic := range resp.Topics {
		if topic.ErrorCode != 0 {
			t.Fatalf("create %s: %v", topic.Topic, kerr.ErrorForCode(topic.ErrorCode))
		}
	}
}

// leaveLag commits an offset of partition 0 for a group without members.
func leaveLag(t *testing.T, c *harness.Cluster, group, topic string, offset int64) {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version = 8
	req.Group = group
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}

	tries := 0
	harness.WaitFor(t, "a commit at the coordinator", time.Minute, func(ctx context.Context) error {
		tries++
		resp, err := harness.RawCall[*kmsg.OffsetCommitResponse](ctx, c.Nodes[tries%len(c.Nodes)].KafkaAddr(), req)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
}

// runPageClients produces to a topic and consumes it until the test ends. Errors are expected, since nodes are killed.
func runPageClients(t *testing.T, c *harness.Cluster, topic, group string) {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.ClientID(group+"-app"),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.AutoCommitInterval(time.Second))...)
	if err != nil {
		t.Fatal(err)
	}

	ctx := t.Context()
	var running sync.WaitGroup
	t.Cleanup(func() {
		running.Wait()
		cl.Close()
	})

	running.Go(func() {
		for ctx.Err() == nil {
			cl.PollFetches(ctx)
		}
	})
	running.Go(func() {
		for tick := time.Tick(25 * time.Millisecond); ctx.Err() == nil; <-tick {
			cl.TryProduce(ctx, &kgo.Record{Topic: topic, Value: make([]byte, 8<<10)}, nil)
		}
	})
}
