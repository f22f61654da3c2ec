package adopt_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

func TestEmptyTopicsLeaveTheirNamesFreeAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held := map[int32]*clustertest.ForeignBroker{1: {}, 2: {}, 3: {}}
		for _, name := range []string{"created-after", "named-after", "no-id"} {
			held[2].Put(name, 0, 1)
		}
		held[2].Edit("no-id", func(t *foreigntopics.ForeignTopic) { t.CopyID = "" })
		held[2].Put("orders", 5, 1)
		r := clustertest.StoppedAtLevel(t, fsm.ConsumerProtocolLevel, func(c *clustertest.Config) {
			c.Auto.Foreign, c.Auto.AdoptEvery = held[c.Self], 20*time.Millisecond
		})
		r.Start(1, 2, 3)
		m := r.Members[1]
		create := func(name string, auto bool, partitions int, retention string) {
			t.Helper()
			r.Until("the topic "+name, func() bool {
				_ = m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: name, Partitions: 2, Auto: auto}) // leaders may change
				return m.Cluster.View().Topics[name] != nil
			})
			if got := m.Cluster.View().Topics[name]; len(got.Partitions) != partitions || got.Config["retention.ms"] != retention {
				t.Errorf("%s has %d partitions and %v", name, len(got.Partitions), got.Config)
			}
		}
		r.Sees(m, "that only records wait", func(s *monitor.Published) bool { return slices.Equal(s.View.Adoption.Waiting, []string{"orders"}) })
		allBrokersRespond(r, m)
		create("created-after", false, 2, "")
		create("named-after", true, 1, "9")
		create("no-id", true, 2, "")
		if err := m.Cluster.CreateTopic(r.Ctx(), proxy.TopicSpec{Name: "orders", Partitions: 2, Auto: true}); err == nil {
			t.Error("the name of a topic with records is free")
		}
	})
}

func allBrokersRespond(r *clustertest.Rig, m *clustertest.Member) {
	r.Until("all brokers answer", func() bool {
		f, err := m.Cluster.Foreign(r.Ctx())
		return err == nil && len(f.Silent) == 0
	})
}

// The records of a broker that is down would be set aside.
func TestEmptyCopyIsNotAdoptedBesideASilentBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		slow, other := &slowBroker{ForeignBroker: new(clustertest.ForeignBroker)}, new(clustertest.ForeignBroker)
		slow.Put("orders", 5, 1)
		other.Put("orders", 0, 2)
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.Foreign = map[int32]adopt.ForeignTopics{1: other, 2: new(clustertest.ForeignBroker), 3: slow}[c.Self]
		})
		m := r.Members[1]
		if got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "orders"}); !errors.Is(err, adopt.ErrNotAdoptable) || !strings.Contains(err.Error(), "node 3") {
			t.Fatalf("%+v, %v", got, err)
		}
		slow.started.Store(true)
		allBrokersRespond(r, m)
		if got, err := m.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "orders"}); err != nil || got.Offsets != 5 {
			t.Errorf("%+v, %v", got, err)
		}
	})
}
