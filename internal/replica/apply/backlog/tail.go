package backlog

import (
	"encoding/binary"
	"slices"
	"sort"
	"time"

	"lockstep/kafkawire"
)

const (
	maxTailBytes   = 1 << 20
	maxTailBatches = 256
	// maxTailBatch is the size from which copying a batch costs more than it saves.
	maxTailBatch = kafkawire.MaxMergedBytes
	// tailEntryBytes is the memory of a batch beside its bytes.
	tailEntryBytes = 128
)

// Tail has a partition's newest batches without a gap, as its broker stores them. The lane's mu guards it.
type Tail struct {
	Group *GroupLoad

	batches []tailBatch
	bytes   int64
}

type tailBatch struct {
	kafkawire.Batch // never modified
	end             int64
	added           time.Time
}

// memory counts the capacity, because Go rounds an allocation up.
func (b *tailBatch) memory() int64 { return int64(cap(b.Batch)) + tailEntryBytes }

// Add copies the partition's newest batch, so that no Raft entry stays in memory for it. groupBytes limits all tails of the group.
// A tail makes room only by dropping its own batches, so it may end up empty.
func (t *Tail) Add(it *Item, topic uint64, now time.Time, groupBytes int64) {
	if n := len(t.batches); len(it.Batch) > maxTailBatch || n > 0 && t.batches[n-1].end != it.Base {
		t.Clear()
	}
	if len(it.Batch) > maxTailBatch {
		return
	}

	b := tailBatch{it.WireBytes(topic), it.End(), now}
	binary.BigEndian.PutUint64(b.Batch, uint64(it.Base))
	t.batches = append(t.batches, b)
	t.count(b.memory())
	for len(t.batches) > 0 && (len(t.batches) > maxTailBatches || t.bytes > maxTailBytes || t.Group.Tails.Load() > groupBytes) {
		t.dropOldest()
	}
}

func (t *Tail) count(bytes int64) {
	t.bytes += bytes
	t.Group.Tails.Add(bytes)
}

func (t *Tail) dropOldest() {
	t.count(-t.batches[0].memory())
	t.batches[0] = tailBatch{}
	t.batches = t.batches[1:]
	if len(t.batches) == 0 {
		t.batches = nil
	}
}

// Expire drops the batches that were added before a time, and reports whether any are left.
func (t *Tail) Expire(before time.Time) bool {
	for len(t.batches) > 0 && t.batches[0].added.Before(before) {
		t.dropOldest()
	}
	if len(t.batches) < cap(t.batches)/4 {
		t.batches = slices.Clone(t.batches)
	}
	return len(t.batches) > 0
}

// Clear drops all batches.
func (t *Tail) Clear() {
	if t.batches != nil {
		t.count(-t.bytes)
		t.batches = nil
	}
}

// Read appends the batches with the offsets in [from, end). It returns false unless the tail has them all.
func (t *Tail) Read(into []kafkawire.Batch, from, end int64) ([]kafkawire.Batch, bool) {
	if from >= end {
		return into, from == end
	}
	if n := len(t.batches); n == 0 || from < t.batches[0].BaseOffset() || t.batches[n-1].end < end {
		return into, false
	}

	first := sort.Search(len(t.batches), func(i int) bool { return t.batches[i].end > from })
	for _, b := range t.batches[first:] {
		if b.end > end {
			break
		}
		into = append(into, b.Batch)
	}
	return into, true
}
