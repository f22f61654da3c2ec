package requests_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// If all nodes change a topic's settings at the same time, every change is made once and
// reaches every group.
func TestTopicConfigFromEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		if err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "a", Partitions: 6}); err != nil {
			t.Fatal(err)
		}
		const each = 5
		var wg sync.WaitGroup
		for _, m := range r.Members {
			wg.Go(func() {
				for range each {
					err := m.Cluster.AlterTopicConfig(r.Ctx(), "a", func(config map[string]string) (map[string]string, error) {
						n, _ := strconv.Atoi(config["retention.ms"])
						config["retention.ms"] = strconv.Itoa(n + 1)
						return config, nil
					})
					if err != nil {
						t.Errorf("node %d: %v", m.ID, err)
					}
				}
			})
		}
		wg.Wait()
		want := strconv.Itoa(3 * each)
		for _, m := range r.Members {
			r.Sees(m, "every change", func(s *clientview.Published) bool { return s.View.Topics.Named("a").Config["retention.ms"] == want })
			for g := range uint32(clustertest.Groups) {
				r.Holds(m, g, "the settings", func(s *fsm.Group) (ok bool) {
					for _, o := range s.Topics {
						ok = o.Name == "a" && o.Config["retention.ms"] == want
					}
					return ok
				})
			}
		}
		refusal := &proxy.KafkaError{Code: 40, Message: "no"}
		err := r.Members[2].Cluster.AlterTopicConfig(r.Ctx(), "a", func(map[string]string) (map[string]string, error) { return nil, refusal })
		if !errors.Is(err, refusal) {
			t.Errorf("a change that was refused: %v", err)
		}
		err = r.Members[2].Cluster.AlterTopicConfig(r.Ctx(), "b", func(c map[string]string) (map[string]string, error) { return c, nil })
		var ke *proxy.KafkaError
		if !errors.As(err, &ke) || ke.Code != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("no such topic: %v", err)
		}
	})
}

// A client may alter a new topic at a follower, whose broker must have the topic by then.
func TestTopicHereAtAFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		for i := range 12 {
			name := strconv.Itoa(i)
			if err := r.Members[1].Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 1}); err != nil {
				t.Fatal(err)
			}
			m := r.Members[int32(1+i/4)]
			var topic *proxy.Topic
			r.Sees(m, "the topic", func(s *clientview.Published) bool {
				topic = s.View.Topics.Named(name)
				return topic != nil && len(topic.Partitions) > 0
			})
			m.Cluster.TopicHere(r.Ctx(), topic)
			opened := false
			for _, g := range m.Node.Groups() {
				g.Read(func(s *fsm.Group) { opened = opened || s.Partitions[fsm.TP{Topic: topic.ID}] != nil })
			}
			if !opened {
				t.Errorf("node %d asked its applier about topic %s before its log had it", m.ID, name)
			}
		}
	})
}

// A node without a majority cannot know that a setting has the wanted value already.
func TestUnchangedTopicConfigNeedsAMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[3]
		r.Create(m, "a", 1)
		same := func(c map[string]string) (map[string]string, error) { return c, nil }
		if err := m.Cluster.AlterTopicConfig(r.Ctx(), "a", same); err != nil {
			t.Fatal(err)
		}
		r.Stop(1, 2)
		ctx, cancel := context.WithTimeout(r.Ctx(), time.Second)
		defer cancel()
		var ke *proxy.KafkaError
		if err := m.Cluster.AlterTopicConfig(ctx, "a", same); !errors.As(err, &ke) || ke.Code != kerr.NotController.Code {
			t.Errorf("got %v, want NOT_CONTROLLER", err)
		}
	})
}
