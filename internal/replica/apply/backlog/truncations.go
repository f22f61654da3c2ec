package backlog

import (
	"slices"

	"lockstep/fsm"
)

// Truncation is a committed command that removed a partition's batches from Offset on.
type Truncation struct {
	Index  uint64 `json:"index"`
	Offset int64  `json:"offset"`
	Nth    int    `json:"nth,omitempty"` // position among the entry's commands

	Hash  uint64 `json:"hash,omitempty"`  // of the log below Offset
	Known bool   `json:"known,omitempty"` // Hash is known

	Sequence int32 `json:"sequence,omitempty"` // the applier's next sequence number; older builds store none
}

// MaxTruncations is how many of a partition's newest truncations are kept. No more than that can occur during one client
// request. Those before the checkpoint are kept too, because a restart may find an older checkpoint.
const MaxTruncations = 1024

func (t Truncation) Place() fsm.LogPosition { return fsm.LogPosition{Index: t.Index, Nth: t.Nth} }

// Truncations of one partition, oldest first. They are never modified in place.
type Truncations []Truncation

// With returns ts with c added, or with c replacing the truncation at the same log position. It reports whether that changed
// anything.
func (ts Truncations) With(c Truncation) (out Truncations, changed bool) {
	i := slices.IndexFunc(ts, func(o Truncation) bool { return o.Place() == c.Place() })
	switch {
	case i < 0:
		out = append(slices.Clone(ts), c)
		return out[max(0, len(out)-MaxTruncations):], true
	case ts[i] == c:
		return ts, false
	}
	out = slices.Clone(ts)
	out[i] = c
	return out, true
}

// After returns p, a partition's state at Raft index index, with all later truncations applied. A checkpoint may hold batches
// that were truncated later, and no broker has those.
func (ts Truncations) After(p *fsm.Partition, index uint64) *fsm.Partition {
	var least *Truncation
	for i := range ts {
		if c := &ts[i]; c.Index > index && c.Offset < p.NextOffset && (least == nil || c.Offset < least.Offset) {
			least = c
		}
	}
	if least == nil || !least.Known { // an unknown hash is learned when the truncation's entry is read
		return p
	}
	return p.Truncated(least.Offset, least.Hash, least.Sequence)
}

// Removed reports whether a later entry truncated the batch.
func (ts Truncations) Removed(it *Item) bool {
	return slices.ContainsFunc(ts, func(c Truncation) bool { return it.Index < c.Index && it.Base >= c.Offset })
}

// Below reports whether an entry after index truncated the log below an offset.
func (ts Truncations) Below(offset int64, index uint64) bool {
	return slices.ContainsFunc(ts, func(c Truncation) bool { return c.Index > index && c.Offset < offset })
}
