package standalone

import (
	"fmt"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// readsDuring counts how often the Keeper asks about a topic or an offset, until it has written a change.
func (r *rig) readsDuring(change func()) (reads int) {
	r.change(func(*fsm.Catalog) { r.reads = 0 })
	change()
	r.pass(2 * period)
	r.change(func(*fsm.Catalog) { reads = r.reads })
	return reads
}

func TestTheKeeperReadsOnlyWhatHasChanged(t *testing.T) {
	for _, size := range []uint64{5, 50} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			inRig(t, func(r *rig) {
				var first broker.TopicInfo
				for id := size; id > 0; id-- {
					first = r.createTopic(fmt.Sprint("t", id))
					r.serve(id, first, nil)
					r.commit(fmt.Sprint("g", id), id, 0, 5)
				}
				r.pass(2 * promised)

				for _, step := range []struct {
					what   string
					change func()
					want   int
				}{
					{"nothing", func() {}, 0},
					{"the state of a replica", func() { r.change(func(*fsm.Catalog) { r.version++ }) }, 0},
					{"one offset", func() { r.commit("g1", 1, 0, 6) }, 1},
					{"the config of a topic with one offset", func() { r.serve(1, first, map[string]string{"retention.ms": "1"}) }, 2},
				} {
					if reads := r.readsDuring(step.change); reads != step.want {
						r.t.Errorf("%d reads after a change of %s, want %d", reads, step.what, step.want)
					}
				}
			})
		})
	}
}

func TestTheKeeperFollowsAStateMachineThatWasReplaced(t *testing.T) {
	inRig(t, func(r *rig) {
		kept := r.createTopic("kept")
		r.serve(1, kept, nil)
		r.serve(2, r.createTopic("deleted"), nil)
		r.commit("deleted", 1, 0, 5)
		r.expectSoon("deleted kept/0=5")

		r.must(r.admin.DeleteTopic(r.t.Context(), "deleted"))
		r.change(func(*fsm.Catalog) { r.catalog = fsm.NewGroup(fsm.CatalogGroup) })
		r.serve(1, kept, nil)
		r.commit("new", 1, 0, 6)
		r.expectSoon("new kept/0=6")
		if s := r.stateSoon(); len(s.Topics) != 1 {
			r.t.Errorf("the topics are %+v", s.Topics)
		}
	})
}
