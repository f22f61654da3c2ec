package apply

import (
	"slices"

	"lockstep/fsm"
)

// truncation removed all earlier batches from Offset on.
type truncation struct {
	Index  uint64 `json:"index"`
	Offset int64  `json:"offset"`
	Nth    int    `json:"nth,omitempty"` // position among the entry's commands

	Hash  uint64 `json:"hash,omitempty"`  // of the log below Offset
	Known bool   `json:"known,omitempty"` // Hash is known

	Sequence int32 `json:"sequence,omitempty"` // the applier's next; builds without transactions store none
}

// maxTruncations of a partition are kept, the newest. There cannot be more while a client
// waits. Older ones than the checkpoint are kept too, because a restart may find an older
// checkpoint.
const maxTruncations = 1024

func (c truncation) place() fsm.LogPosition { return fsm.LogPosition{Index: c.Index, Nth: c.Nth} }

// truncations of one partition, oldest first. They are never modified in place.
type truncations []truncation

// with returns ts with c added, or with c in place of what was known about it. It reports whether
// that changed anything.
func (ts truncations) with(c truncation) (out truncations, news bool) {
	i := slices.IndexFunc(ts, func(o truncation) bool { return o.place() == c.place() })
	switch {
	case i < 0:
		out = append(slices.Clone(ts), c)
		return out[max(0, len(out)-maxTruncations):], true
	case ts[i] == c:
		return ts, false
	}
	out = slices.Clone(ts)
	out[i] = c
	return out, true
}

// after returns what truncations after index left of a partition's state there. A checkpoint may
// hold batches that were truncated later, and no broker has those.
func (ts truncations) after(p *fsm.Partition, index uint64) *fsm.Partition {
	var least *truncation
	for i := range ts {
		if c := &ts[i]; c.Index > index && c.Offset < p.NextOffset && (least == nil || c.Offset < least.Offset) {
			least = c
		}
	}
	if least == nil || !least.Known { // the feeder will read the truncation, with its hash
		return p
	}
	return p.Truncated(least.Offset, least.Hash, least.Sequence)
}

// removed reports whether a later entry truncated the batch.
func (ts truncations) removed(it *committedBatch) bool {
	return slices.ContainsFunc(ts, func(c truncation) bool { return it.index < c.Index && it.Base >= c.Offset })
}

// below reports whether an entry after index truncated the log below an offset.
func (ts truncations) below(offset int64, index uint64) bool {
	return slices.ContainsFunc(ts, func(c truncation) bool { return c.Index > index && c.Offset < offset })
}

// logHistory says what a partition's log has had, and which batches are gone from it. The lane's mu
// guards it.
type logHistory struct {
	truncations  truncations
	skipped      uint64 // a leader's snapshot replaced the entries up to it; 0: none
	transactions bool   // it has had a transaction's item
}

// lost returns why the awaited batch is gone, nil if it is not.
func (h *logHistory) lost(w *waiter) error {
	if w.skippedBy(h.skipped) {
		return ErrSkipped
	}
	if w.at == (fsm.LogPosition{}) {
		return nil
	}
	if i := slices.IndexFunc(h.truncations, w.truncatedBy); i >= 0 {
		return &CutError{Offset: h.truncations[i].Offset} // another batch may have its offsets
	}
	return nil
}
