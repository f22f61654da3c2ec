package statesize_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

const room = 100 // producers

// burst is a cluster with one partition.
type burst struct {
	*clustertest.Rig
	topic  *proxy.Topic
	group  uint32
	leader *clustertest.Member
}

func newBurst(t *testing.T, change func(*clustertest.Config)) burst {
	r := clustertest.Running(t, func(c *clustertest.Config) {
		c.StateLimits.Memory = room * fsm.ProducerMemory
		change(c)
	})
	return withTopic(r)
}

func withTopic(r *clustertest.Rig) burst {
	topic := r.Create(r.Members[1], "events", 1)
	<-time.After(2 * time.Second)
	group := clustertest.TopicGroup(topic, 0)
	return burst{r, topic, group, r.LeaderOf(group)}
}

func (b burst) send(producer int, sequence int32) proxy.AppendResult {
	return b.Produce(b.leader, b.topic, 0, clustertest.Batch(fsm.ClientProducerBase+int64(producer), sequence, "v"))
}

// admitted returns how many of n new producers may write.
func (b burst) admitted(n int) int {
	for i := range n {
		if b.send(i, 0).Code == kerr.NotEnoughReplicas.Code {
			return i
		}
		synctest.Wait()
	}
	return n
}

// idle ends the producers' protection, and returns how many each node keeps.
func (b burst) idle() (kept [3]int) {
	for range fsm.ProducerProtectionMs/fsm.MaxElapsedMs + 1 {
		if err := b.leader.Node.Group(b.group).Raft().Apply(fsm.EncodeEntry(fsm.MaxElapsedMs, nil), 0).Error(); err != nil {
			b.T.Fatal(err)
		}
	}
	<-time.After(35 * time.Second)

	for i := range kept {
		b.Members[int32(i+1)].Node.Group(b.group).Read(func(s *fsm.Group) {
			kept[i] = len(s.Partitions[fsm.TP{Topic: b.topic.ID}].Producers())
		})
	}
	return kept
}

func TestBurstOfProducersStopsAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBurst(t, func(*clustertest.Config) {})
		n := b.admitted(3 * room)
		if n < room*3/4 || n > room {
			t.Fatalf("%d producers are admitted, with room for %d", n, room)
		}
		b.Reports(b.leader, "the limit", func(s status.Cluster) bool {
			return !s.Healthy && strings.Contains(fmt.Sprint(s.Problems()), "new producers must wait")
		})

		<-time.After(2 * time.Second)
		if retry, next := b.send(0, 0), b.send(0, 1); retry.Code != 0 || retry.BaseOffset != 0 || next.Code != 0 {
			t.Errorf("a known producer's retry: %+v; its next batch: %+v", retry, next)
		}
		b.leader.Node.Group(b.group).Read(func(s *fsm.Group) {
			if !s.ProtectsProducers {
				t.Error("a full partition would evict live producers")
			}
		})

		if kept := b.idle(); kept != [3]int{1, 1, 1} { // the one that wrote last
			t.Errorf("the nodes keep %v idle producers", kept)
		}
		if a := b.send(n, 0); a.Code != 0 {
			t.Errorf("the producer that waited: %+v", a)
		}
	})
}

func TestOneSmallBudgetOnlyWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBurst(t, func(c *clustertest.Config) {
			if c.Self != 2 {
				c.StateLimits.Memory *= 10
			}
		})
		if n, kept := b.admitted(room), b.idle(); kept != [3]int{room, room, room} {
			t.Errorf("%d producers are admitted, and %v kept", n, kept)
		}
		b.Reports(b.leader, "the warning", func(s status.Cluster) bool {
			return strings.Contains(fmt.Sprint(s.Warnings()), "node 2: the replicated state takes")
		})
	})
}

func TestRecreatedTopicChecksFirstSequencesAfterAWholeDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBurst(t, func(*clustertest.Config) {})
		var evictors []*statesize.Evictor
		for _, m := range b.Members {
			evictors = append(evictors, &statesize.Evictor{Node: m.Node, Logger: hclog.NewNullLogger()})
		}
		began := time.Now()
		checkAfter := func(hours int) {
			for _, e := range evictors {
				statesize.CheckSequencesAgain(e, b.Ctx(), began.Add(time.Duration(hours)*time.Hour))
			}
		}
		checkAfter(0)

		b.Submit(b.leader.Node, fsm.CatalogGroup, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
		if err := b.leader.Cluster.Requests.DeleteTopic(b.Ctx(), b.topic); err != nil {
			t.Fatal(err)
		}
		b = withTopic(b.Rig)

		for _, hours := range []int{23, 24, 47, 48} {
			checkAfter(hours)
			if a := b.send(hours, 7); (a.Code == kerr.OutOfOrderSequenceNumber.Code) != (hours == 48) {
				t.Errorf("after %d hours a new producer begins with sequence 7: %+v", hours, a)
			}
		}
		if a := b.send(0, 7); a.Code != 0 {
			t.Errorf("a producer of the deleted topic continues: %+v", a)
		}
	})
}
