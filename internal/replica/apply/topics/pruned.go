package topics

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/store"
)

// keptGone is how many bindings of deleted topics are kept. They identify a topic that a broker's backup brings back.
const keptGone = 10_000

// prunedBindings has the ids of the deleted topics whose bindings are no longer kept. They still count as Gone, so a replay
// of the Raft log does not create them. Ids are consecutive, so a few ranges hold them all.
type prunedBindings struct {
	pruning      sync.Mutex
	ranges       *store.Table[uint64, idRanges] // one row, with key 0
	keep         int                            // keptGone; lower in tests
	lastDeletion atomic.Uint64                  // the highest Binding.Deletion
}

// idRanges are sorted, and do not touch. Each has its first and its last id.
type idRanges [][2]uint64

func (rs idRanges) has(id uint64) bool {
	i, _ := slices.BinarySearchFunc(rs, id, func(r [2]uint64, id uint64) int { return cmp.Compare(r[1], id) })
	return i < len(rs) && rs[i][0] <= id
}

func (rs idRanges) with(ids []uint64) (merged idRanges) {
	all := slices.Clone(rs)
	for _, id := range ids {
		all = append(all, [2]uint64{id, id})
	}
	slices.SortFunc(all, func(a, b [2]uint64) int { return cmp.Compare(a[0], b[0]) })

	for _, r := range all {
		if last := len(merged) - 1; last >= 0 && r[0] <= merged[last][1]+1 {
			merged[last][1] = max(merged[last][1], r[1])
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// Get returns a topic's binding. Of a pruned one only Gone is left.
func (s *storedBindings) Get(id uint64) (Binding, bool) {
	if b, bound := s.Table.Get(id); bound {
		return b, true
	}

	ranges, _ := s.pruned.ranges.Get(0)
	gone := ranges.has(id)
	return Binding{Gone: gone}, gone
}

// prune removes the bindings of the topics that were deleted first, once there are a tenth too many.
func (k *Keeper) prune() {
	p := &k.bound.pruned
	p.pruning.Lock()
	defer p.pruning.Unlock()

	k.mu.Lock()
	due := k.bound.Len()-len(k.live) > p.keep+p.keep/10
	k.mu.Unlock()
	if !due {
		return
	}

	gone := maps.Collect(k.bound.All())
	maps.DeleteFunc(gone, func(_ uint64, b Binding) bool { return !b.Gone })
	ids := slices.SortedFunc(maps.Keys(gone), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(gone[a].Deletion, gone[b].Deletion), cmp.Compare(a, b))
	})
	ids = ids[:max(0, len(ids)-p.keep)]
	if err := k.deleteRows(ids); err != nil {
		k.log.Warn("cannot remove the bindings of deleted topics", "error", err, "next", "check the disk of data_dir")
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range ids {
		b := gone[id]
		k.unindex(id, b)
		k.forget(id)
		delete(k.gaps.onlyLost, id)
		if o := k.names[b.Name]; o != nil && o.newest == id && len(o.live) == 0 && o.users.Load() == 0 {
			delete(k.names, b.Name)
		}
	}
}

// deleteRows stores the ranges first, so that the topics are Gone wherever a crash interrupts it.
func (k *Keeper) deleteRows(ids []uint64) error {
	ranges, _ := k.bound.pruned.ranges.Get(0)
	if err := k.bound.pruned.ranges.Put(0, ranges.with(ids)); err != nil {
		return err
	}

	marks := make([]fsm.TP, len(ids))
	for i, id := range ids {
		marks[i].Topic = id
	}
	if err := k.gaps.stored.Delete(marks...); err != nil {
		return err
	}
	return k.bound.Delete(ids...)
}
