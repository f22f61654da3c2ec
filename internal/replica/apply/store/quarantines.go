package store

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/boltfile"
)

// Quarantine is the stored form of one quarantine.
type Quarantine struct {
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
	From   uint64    `json:"from,omitempty"` // the broker has no batch from Raft entries after it; 0: unknown
	Keeps  Kept      `json:"keeps,omitzero"`
	// Acknowledged is above every offset that this node had acknowledged. It is nil unless the node was the whole cluster.
	Acknowledged *int64 `json:"acknowledged,omitempty"`
}

// Kept is the first batch that may have been acknowledged, and that the quarantined broker never got. The zero value means none.
type Kept struct {
	Index  uint64 `json:"index"` // of its Raft entry, or of an earlier one
	Offset int64  `json:"offset"`
}

// Quarantines persists which partitions are quarantined, and which topics are being rebuilt: from before the old replica is
// deleted until the new topic's id is stored. After a crash in between, the rebuild must go on, because the old copy may be
// gone. Any goroutine may call its methods.
type Quarantines struct {
	mu         sync.Mutex // guards what follows, so that both tables change together
	parts      *Table[fsm.TP, Quarantine]
	rebuilding *Table[uint64, struct{}] // topics whose old copy may be deleted
	counts     map[repair.Cause]uint64
}

func OpenQuarantines(f *File) (q *Quarantines, err error) {
	q = &Quarantines{counts: make(map[repair.Cause]uint64)}
	if q.parts, err = OpenTable[fsm.TP](f, "quarantine", JSON[Quarantine]()); err != nil {
		return nil, err
	}
	q.rebuilding, err = OpenTable[uint64](f, "rebuild", Binary[struct{}]())
	return q, err
}

// Get returns a partition's quarantine.
func (q *Quarantines) Get(tp fsm.TP) (Quarantine, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.parts.Get(tp)
}

// Begin stores a quarantine. from is the newest entry of which the broker may have a batch, and keeps is the first batch that the
// node must keep in its Raft log. If the partition is quarantined already, Begin returns what is stored. After an error the
// quarantine holds until the process ends.
func (q *Quarantines) Begin(tp fsm.TP, reason string, from uint64, keeps Kept) (v Quarantine, known bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if old, ok := q.parts.Get(tp); ok {
		return old, true, nil
	}
	v = Quarantine{Reason: reason, Since: time.Now().UTC(), From: from, Keeps: keeps}
	q.counts[repair.CauseOf(reason)]++
	q.parts.show(tp, v) // also if the write fails
	return v, false, q.parts.Put(tp, v)
}

// Add is Begin for a replica that may have any batch, and for which the Raft log keeps none.
func (q *Quarantines) Add(tp fsm.TP, reason string) error {
	_, _, err := q.Begin(tp, reason, 0, Kept{})
	return err
}

// NoteAcknowledged sets Quarantine.Acknowledged, unless it is set or the partition is not quarantined.
func (q *Quarantines) NoteAcknowledged(tp fsm.TP, end int64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	v, quarantined := q.parts.Get(tp)
	if !quarantined || v.Acknowledged != nil {
		return nil
	}
	v.Acknowledged = &end
	return q.parts.Put(tp, v)
}

// Count returns how many quarantines of a cause began since the start.
func (q *Quarantines) Count(c repair.Cause) uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.counts[c]
}

// OfTopic returns the quarantined partitions of a topic.
func (q *Quarantines) OfTopic(topic uint64) []fsm.TP {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ofTopic(topic)
}

func (q *Quarantines) ofTopic(topic uint64) (out []fsm.TP) {
	for tp := range q.parts.All() {
		if tp.Topic == topic {
			out = append(out, tp)
		}
	}
	return out
}

// Topics returns the topics that have a quarantine or are being rebuilt.
func (q *Quarantines) Topics() (out []uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for tp := range q.parts.All() {
		out = append(out, tp.Topic)
	}
	for topic := range q.rebuilding.All() {
		out = append(out, topic)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// End deletes one quarantine. It reports whether there was one.
func (q *Quarantines) End(tp fsm.TP) (bool, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.parts.Has(tp) {
		return false, nil
	}
	return true, q.parts.Delete(tp)
}

// Rebuilding reports whether a topic's rebuild began. Its old copy may be deleted.
func (q *Quarantines) Rebuilding(topic uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.rebuilding.Has(topic)
}

// Rebuilds returns the topics for which Rebuilding is true. It may be called before the tables are open.
func (q *Quarantines) Rebuilds() (topics []uint64) {
	if q == nil {
		return nil
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for topic := range q.rebuilding.All() {
		topics = append(topics, topic)
	}
	return topics
}

// BeginRebuild stores that a topic's old copy is about to be deleted.
func (q *Quarantines) BeginRebuild(topic uint64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.rebuilding.Put(topic, struct{}{})
}

// EndTopic deletes all quarantines of a topic and its rebuild flag, in one write.
func (q *Quarantines) EndTopic(topic uint64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	parts := q.ofTopic(topic)
	err := q.parts.db.Update(func(tx *boltfile.Tx) error {
		if err := q.parts.deleteIn(tx, parts...); err != nil {
			return err
		}
		return q.rebuilding.deleteIn(tx, topic)
	})
	if err != nil {
		return fmt.Errorf("forget the quarantines of a topic: %w", err)
	}
	q.parts.hide(parts...)
	q.rebuilding.hide(topic)
	return nil
}
