package adopt_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/internal/adopt"
	"lockstep/internal/testkit/clustertest"
)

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
