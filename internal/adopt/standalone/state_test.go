package standalone

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/testkit/brokertest"
)

func (r *rig) stateSoon() State {
	r.t.Helper()
	r.pass(promised)
	s, err := Read(r.t.Context(), r.admin)
	r.must(err)
	return s
}

func TestTheStateFollowsTheCatalog(t *testing.T) {
	inRig(t, func(r *rig) {
		info := r.createTopic("t")
		r.serve(1, info, map[string]string{"retention.ms": "1000"})
		r.change(func(c *fsm.Catalog) {
			c.Nodes[1] = &fsm.CatalogNode{ID: 1, Admin: "one:9650"}
			c.Nodes[2] = &fsm.CatalogNode{ID: 2, State: fsm.NodeGone}
			r.term = 3
		})
		s := r.stateSoon()
		topic, noted := s.TopicOf(info)
		if !noted || topic.Config["retention.ms"] != "1000" || topic.Epoch != 7 {
			r.t.Errorf("the topic is %+v", topic)
		}
		if want := map[string]string{"retention.bytes": "-1"}; !maps.Equal(topic.Inherited, want) {
			r.t.Errorf("the topic inherits %v, want %v", topic.Inherited, want)
		}
		if s.Term != 3 || !slices.Equal(s.Members, []Member{{ID: 1, Admin: "one:9650"}}) {
			r.t.Errorf("the cluster is %+v", s.Cluster)
		}

		r.commit("a", 1, 0, 5)
		r.pass(period) // the time is noted in the period after the offset
		if later := r.stateSoon(); !later.Written.After(s.Written) {
			r.t.Errorf("a commit has left the time at %v", later.Written)
		}

		r.must(r.admin.DeleteTopic(r.t.Context(), "t"))
		r.change(func(c *fsm.Catalog) {
			c.RemoveTopic(1)
			r.version++
		})
		if s := r.stateSoon(); len(s.Topics) != 0 {
			r.t.Errorf("the topics are %+v", s.Topics)
		}
	})
}

func TestANewClusterKeepsTheTopicsAndTheTermOfTheOldOne(t *testing.T) {
	inRig(t, func(r *rig) {
		info := r.createTopic("t")
		r.serve(1, info, map[string]string{"retention.ms": "1000"})
		r.change(func(*fsm.Catalog) { r.term = 9 })
		r.stateSoon()

		r.stop()
		r.catalog = fsm.NewGroup(fsm.CatalogGroup)
		r.term = 1
		r.start()
		s := r.stateSoon()
		if _, noted := s.TopicOf(info); !noted || s.Term != 9 {
			r.t.Errorf("the state is %+v", s)
		}
	})
}

func TestHandBackNeedsOnlyTheBroker(t *testing.T) {
	inRig(t, func(r *rig) {
		ctx := r.t.Context()
		r.serve(1, r.createTopic("own"), map[string]string{"retention.ms": "1000", "max.message.bytes": "2000"})
		r.serve(2, r.createTopic("defaults"), nil)
		r.serve(3, r.createTopic("recreated"), map[string]string{"retention.ms": "1"})
		s := r.stateSoon()
		r.stop()
		r.stop = func() {}
		r.must(r.admin.DeleteTopic(ctx, "recreated"))
		r.createTopic("recreated")

		report, err := HandBack(ctx, r.admin, s)
		if err != nil || report.Topics != 2 || !slices.Equal(report.Unknown, []string{"recreated"}) {
			r.t.Errorf("%+v, %v", report, err)
		}
		for topic, want := range map[string]map[string]string{
			"own":            {"retention.ms": "1000", "max.message.bytes": "2000"},
			"defaults":       {},
			"recreated":      {"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete"},
			brokertest.Topic: {},
		} {
			if got, err := r.admin.OwnTopicConfig(ctx, topic); err != nil || !maps.Equal(got, want) {
				r.t.Errorf("%s has %v, want %v: %v", topic, got, want, err)
			}
		}

		for range 2 {
			r.must(Forget(ctx, r.admin))
			if _, err := Read(ctx, r.admin); !errors.Is(err, ErrNoState) {
				r.t.Errorf("after Forget: %v", err)
			}
		}
	})
}

func TestTopicsShareTheRequestsOfAHandBack(t *testing.T) {
	inRig(t, func(r *rig) {
		const topics = 100
		for i := range uint64(topics) {
			r.serve(i+1, r.createTopic(fmt.Sprint("t", i)), map[string]string{"retention.ms": "1000"})
		}
		s := r.stateSoon()
		r.stop()
		r.stop = func() {}

		var requests atomic.Int64
		r.fake.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
			requests.Add(1)
			r.pass(time.Millisecond)
			return nil, nil, false
		})
		report, err := HandBack(r.t.Context(), r.admin, s)
		if err != nil || report.Topics != topics {
			r.t.Errorf("%+v, %v", report, err)
		}
		if n := requests.Load(); n == 0 || n > topics/2 {
			r.t.Errorf("%d topics took %d requests", topics, n)
		}
	})
}

func TestOffsetsBeyondALogThatHasLostItsEndAreLowered(t *testing.T) {
	inRig(t, func(r *rig) {
		r.serve(1, r.createTopic("t"), nil) // the broker's log is empty
		r.createTopic("foreign")
		r.commit("a", 1, 0, 5)
		r.commitOnBroker("b", "foreign", 6)
		s := r.stateSoon()
		r.stop()
		r.stop = func() {}

		r.must(LowerOffsets(r.t.Context(), r.toBroker, s))
		r.expect("a t/0=0", "b foreign/0=6")
	})
}

func FuzzDecode(f *testing.F) {
	f.Add(encode(Cluster{ID: "c", Members: []Member{{ID: 1}}}), encode(Topic{UUID: "00", Config: map[string]string{"a": "b"}}))
	f.Add([]byte("null"), []byte("{"))
	f.Fuzz(func(t *testing.T, cluster, topic []byte) {
		s, err := decode(map[string][]byte{clusterKey: cluster, topicPrefix + "t": topic, "later": topic})
		if err != nil {
			return
		}
		s.TopicOf(broker.TopicInfo{Name: "t"})
		if len(s.Topics) != 1 {
			t.Errorf("the topics are %v", s.Topics)
		}
	})
}
