package adopt_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/testkit/clustertest"
)

// The groups' names are so long that 800 offsets are more than any Raft entry takes.
func TestMoreOffsetsThanOneEntryTakes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups, partitions = 20, 40
		held := map[int32]*clustertest.ForeignBroker{1: {}, 2: {}, 3: {}}
		for n := range groups {
			name := fmt.Append(nil, n, strings.Repeat("g", 32_000))
			for p := range int32(partitions) {
				held[1].Offsets = append(held[1].Offsets, fsm.AdoptedOffset{Group: name, Partition: p, Offset: 1})
			}
		}
		for _, name := range []string{"adopted", "restored"} {
			held[1].Put(name, 5, 1)
			held[1].Edit(name, func(f *foreigntopics.ForeignTopic) {
				f.Partitions = append(f.Partitions, make([]foreigntopics.ForeignPartition, partitions-1)...)
			})
		}
		r := clustertest.Running(t, func(cfg *clustertest.Config) { cfg.Auto.Foreign = held[cfg.Self] })
		one := r.Members[1]
		r.LevelIs(one, fsm.FeatureLevel)
		two := r.Members[2] // it must ask node 1 for the offsets
		r.LevelIs(two, fsm.FeatureLevel)
		if _, err := two.Cluster.Adopt(r.Ctx(), adopt.AdoptRequest{Topic: "adopted"}); err != nil {
			t.Fatal(err)
		}
		restored := adopt.Restored{Name: "restored", Ends: append([]int64{5}, make([]int64, partitions-1)...), Offsets: held[1].Offsets}
		if err := one.Cluster.AdoptRestored(r.Ctx(), restored); err != nil {
			t.Fatal(err)
		}
		r.Holds(r.Members[3], 0, "all offsets", func(g *fsm.Group) bool {
			offsets := 0
			for _, group := range g.Catalog.Consumers.Groups {
				offsets += len(group.Offsets)
			}
			return offsets == 2*groups*partitions+1
		})
	})
}
