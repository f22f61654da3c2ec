package controller_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// If the catalog's leader dies between any two steps, the next one finishes the work.
func TestReconcileAfterACrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewRig(t, nil)
		// The nodes run without controllers, so that the test can make single steps.
		nodes := make(map[int32]*raftnode.Node)
		for id := range r.Peers {
			nodes[id] = r.NewNode(id)
			r.Join(id, nodes[id])
			if err := nodes[id].Open(); err != nil {
				t.Fatal(err)
			}
		}
		n := nodes[2]
		create := func(name string, partitions int32) uint64 {
			return r.Submit(n, 0, fsm.KindCreateTopic, fsm.CreateTopic{Name: name, Partitions: partitions, Groups: clustertest.Groups}).Topic
		}
		level := func() (l uint64) {
			r.Members[2].Node.Catalog().Read(func(s *fsm.Group) { l = s.Index })
			return l
		}
		open := func(topic uint64, name string, group uint32, partitions ...int32) {
			r.Submit(n, group, fsm.KindOpen, fsm.Open{CatalogIndex: level(), Topic: topic, Name: name, Total: 3, Partitions: partitions})
		}
		group := func(topic uint64, p int32) uint32 { return uint32((topic - 1 + uint64(p)) % clustertest.Groups) }

		want := make(map[string]int) // partitions at the end
		// Created, and opened in none, one or all of the groups.
		for opened := range 4 {
			name := fmt.Sprintf("open-%d", opened)
			id := create(name, 3)
			for p := range int32(opened) {
				open(id, name, group(id, p), p)
			}
			want[name] = 3
		}
		// Extended, with or without one of the new partitions opened.
		for _, grown := range []int32{0, 1} {
			name := fmt.Sprintf("grow-%d", grown)
			id := create(name, 3)
			for p := range int32(3) {
				open(id, name, group(id, p), p)
			}
			r.Submit(n, 0, fsm.KindTopicOpened, fsm.TopicOpened{Topic: id, Partitions: 3})
			r.Submit(n, 0, fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: id, Total: 5, Groups: clustertest.Groups})
			for p := int32(3); p < 3+grown; p++ {
				open(id, name, group(id, p), p)
			}
			want[name] = 5
		}
		// Deleted, and closed in none, one or all of the groups; one was never opened.
		gone := []uint64{create("never-opened", 2)}
		r.Submit(n, 0, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: gone[0]})
		for closed := range 4 {
			name := fmt.Sprintf("close-%d", closed)
			id := create(name, 3)
			for p := range int32(3) {
				open(id, name, group(id, p), p)
			}
			r.Submit(n, 0, fsm.KindTopicOpened, fsm.TopicOpened{Topic: id, Partitions: 3})
			r.Submit(n, 0, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: id})
			for p := range int32(closed) {
				r.Submit(n, group(id, p), fsm.KindClose, fsm.Close{CatalogIndex: level(), Topic: id, Name: name})
			}
			gone = append(gone, id)
		}

		for _, m := range r.Members {
			m.Cluster.Open()
		}
		for _, m := range r.Members {
			r.Sees(m, "every topic as the catalog wants it", func(s *clientview.Published) bool {
				got := make(map[string]int)
				for name, topic := range s.View.Topics.All() {
					got[name] = len(topic.Partitions)
				}
				return maps.Equal(got, want)
			})
			for g := range uint32(clustertest.Groups) {
				r.Holds(m, g, "no partition of a deleted topic", func(s *fsm.Group) bool {
					for tp := range s.Partitions {
						if slices.Contains(gone, tp.Topic) {
							return false
						}
					}
					return true
				})
			}
			r.Holds(m, 0, "the names of deleted topics are free", func(s *fsm.Group) bool { return len(s.Catalog.Topics) == len(want) })
		}
	})
}

// If all nodes create and delete the same topics at the same time, each topic ends in one
// state, and no group keeps a partition of a deleted one.
func TestCreateAndDeleteAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		var wg sync.WaitGroup
		for _, m := range r.Members {
			wg.Go(func() {
				for i := range 6 {
					name := fmt.Sprint("t", i%2)
					var err error
					if i%3 == 0 {
						err = m.Cluster.DeleteTopic(r.Ctx(), topicCalled(m, name))
					} else {
						err = m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 4})
					}
					var ke *proxy.KafkaError
					if err != nil && !errors.As(err, &ke) {
						t.Errorf("node %d: %v", m.ID, err)
					}
					if ke != nil && ke.Code != kerr.UnknownTopicOrPartition.Code && ke.Code != kerr.TopicAlreadyExists.Code {
						t.Errorf("node %d: %v", m.ID, err)
					}
				}
			})
		}
		wg.Wait()
		for _, m := range r.Members {
			r.Holds(m, 0, "every topic is live", func(s *fsm.Group) bool {
				for _, topic := range s.Catalog.Topics {
					if topic.State != fsm.TopicLive {
						return false
					}
				}
				return true
			})
		}
		lead := r.LeaderOf(0)
		live := make(map[uint64]bool)
		lead.Node.Catalog().Read(func(s *fsm.Group) {
			for id := range s.Catalog.Topics {
				live[id] = true
			}
		})
		for _, m := range r.Members {
			for g := range uint32(clustertest.Groups) {
				r.Holds(m, g, "partitions of live topics only", func(s *fsm.Group) bool {
					for tp := range s.Partitions {
						if !live[tp.Topic] {
							return false
						}
					}
					return true
				})
			}
		}
	})
}

// CreateTopic, CreatePartitions and DeleteTopic return when the groups have made the change.
// Errors have Kafka's codes.
func TestTopicsFromEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		code := func(err error) int16 {
			var ke *proxy.KafkaError
			if !errors.As(err, &ke) {
				return 0
			}
			return ke.Code
		}
		for id, m := range r.Members {
			name := fmt.Sprint("t", id)
			topic := r.Create(m, name, 2)
			if topic == nil || len(topic.Partitions) != 2 || topic.Partitions[0].Leader < 1 {
				t.Fatalf("created at node %d: %+v", id, topic)
			}
			if got := code(m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 2})); got != 36 {
				t.Errorf("created twice: code %d", got)
			}
			if err := m.Cluster.CreatePartitions(r.Ctx(), name, 5); err != nil {
				t.Fatal(err)
			}
			if got := len(m.Cluster.View().Topics.Named(name).Partitions); got != 5 {
				t.Errorf("extended to %d partitions", got)
			}
			if got := code(m.Cluster.CreatePartitions(r.Ctx(), name, 5)); got != 37 {
				t.Errorf("extended to what it has: code %d", got)
			}
			if err := m.Cluster.DeleteTopic(r.Ctx(), topicCalled(m, name)); err != nil {
				t.Fatal(err)
			}
			if m.Cluster.View().Topics.Named(name) != nil {
				t.Error("a deleted topic is shown")
			}
			again := r.Create(m, name, 1)
			if again.ID == topic.ID {
				t.Error("a topic created again has the old id")
			}
			if got := code(m.Cluster.DeleteTopic(r.Ctx(), topicCalled(m, "none"))); got != kerr.UnknownTopicOrPartition.Code {
				t.Errorf("deleted what is not there: code %d", got)
			}
		}
	})
}
