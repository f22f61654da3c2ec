package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// simBroker is a machine's broker. It remembers the record at each offset. After a power cut it
// still has what the node's checkpoint covers.
type simBroker struct {
	w  *simWorld
	id int32

	mu      sync.Mutex // guards what follows
	rnd     *rand.Rand
	records []uint64 // their numbers, by offset
	safe    int      // how many of them are certainly on disk
	grown   watch.Index
}

// put appends a record. If the offset has one already, it must be the same.
func (b *simBroker) put(offset int64, number uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch n := int64(len(b.records)); {
	case offset < n && b.records[offset] != number:
		b.w.faultf("broker %d has record %d at offset %d, and is given %d", b.id, b.records[offset], offset, number)
	case offset == n:
		b.records = append(b.records, number)
		b.grown.Set(uint64(len(b.records)))
	case offset > n:
		b.w.faultf("broker %d ends at offset %d, and is given record %d at %d", b.id, n, number, offset)
	}
}

func (b *simBroker) end() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return int64(len(b.records))
}

// record returns the number of the record at an offset.
func (b *simBroker) record(offset int64) (number uint64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if offset >= int64(len(b.records)) {
		return 0, false
	}
	return b.records[offset], true
}

// empty gives the broker a new disk.
func (b *simBroker) empty() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.records, b.safe = nil, 0
}

// powerCut removes some of the records that were not synced.
func (b *simBroker) powerCut() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.records = b.records[:b.safe+b.rnd.IntN(len(b.records)-b.safe+1)]
}

// follow gives the broker the records in a node's log, from the checkpoint on, like the
// applier.
func (b *simBroker) follow(ctx context.Context, log *machine) {
	for ctx.Err() == nil {
		if _, err := log.Applied().Wait(ctx, 1); err != nil {
			return
		}
		state, err := log.Checkpoint()
		if err != nil {
			b.w.faultf("node %d: %v", b.id, err)
			return
		}
		if err := b.copyUpTo(ctx, state); err != nil {
			return
		}
		if p := state.Partitions[simTransactionsTP]; p != nil && p.StableOffset() < p.NextOffset {
			b.w.count(func(c *simCounts) { c.ResumedOpen++ })
		}
		if !b.replay(ctx, log, state) {
			return
		}
	}
}

// replay returns true if it must start at the checkpoint again.
func (b *simBroker) replay(ctx context.Context, log *machine, state *fsm.Group) bool {
	_, again := log.SnapshotsInstalled().Changed()
	for next := state.Index + 1; ; next++ {
		applied, more := log.Applied().Changed()
		for applied < next {
			select {
			case <-more:
				applied, more = log.Applied().Changed()
			case <-again:
				return true
			case <-ctx.Done():
				return false
			}
		}
		data, err := log.Entry(next)
		if err != nil {
			// the entry was deleted, because the checkpoint moved, or the log is closed
			return simPause(ctx, 1) == nil
		}
		if data == nil {
			continue // an entry of Raft's own
		}
		entry, err := state.Apply(next, data)
		if err != nil {
			b.w.faultf("node %d: %v", b.id, err)
			return false
		}
		b.w.catalog.ledger.replayed(b.id, entry, state)
		for _, it := range entry.Items {
			if it.TP != loadTP {
				continue
			}
			numbers, err := simNumbers(it.Batch)
			if err != nil {
				b.w.faultf("broker %d cannot read the batch at offset %d: %v", b.id, it.Base, err)
				return false
			}
			for i, number := range numbers {
				b.put(it.Base+int64(i), number)
			}
		}
		b.maybeTrust(log, next, state)
	}
}

// maybeTrust syncs the broker and moves the checkpoint, at random.
func (b *simBroker) maybeTrust(log *machine, index uint64, state *fsm.Group) {
	b.mu.Lock()
	due := b.rnd.IntN(20) == 0
	if due {
		b.safe = len(b.records)
	}
	b.mu.Unlock()
	if due {
		log.SetCheckpoint(index, state.Encode())
	}
}

// copyUpTo copies the records below a checkpoint from another broker.
func (b *simBroker) copyUpTo(ctx context.Context, state *fsm.Group) error {
	p := state.Partitions[loadTP]
	if p == nil {
		return nil
	}
	for end := b.end(); end < p.NextOffset; end = b.end() {
		for _, m := range b.w.machines {
			if number, ok := m.broker.record(end); ok {
				b.put(end, number)
				break
			}
		}
		if b.end() > end {
			continue
		}
		if err := simPause(ctx, 10); err != nil {
			return err
		}
	}
	return nil
}

// WaitUp implements LocalBroker.
func (b *simBroker) WaitUp(context.Context) error { return nil }

// Objection implements LocalBroker.
func (b *simBroker) Objection(context.Context, bool) (string, error) { return "", nil }

// Ahead implements LocalBroker.
func (b *simBroker) Ahead(_ context.Context, groups []*fsm.Group, _ bool) (string, error) {
	known := int64(0)
	if p := groups[1].Partitions[loadTP]; p != nil {
		known = p.NextOffset
	}
	if end := b.end(); end > known {
		return fmt.Sprintf("it has %d records, and the raft log %d", end, known), nil
	}
	return "", nil
}
