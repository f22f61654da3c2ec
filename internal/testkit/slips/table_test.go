package slips

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"
)

// The oracle of last values: in a compacted topic each key has the value that was written last, and a deleted key has none.
// That holds for consumers whenever they can read, and on every broker of a healthy cluster.

// table is a compacted partition whose keys are overwritten and deleted.
var table = partition{"table", 0}

// tombstonesStay is delete.retention.ms. A node that is stopped for an episode misses some.
const tombstonesStay = 8 * time.Second

// cleanerPaces are the pauses of the brokers' log cleaners. The last is longer than most stories.
var cleanerPaces = []time.Duration{2 * time.Second, 7 * time.Second, 10 * time.Minute}

// keyState is what clients know of a key in the table.
type keyState struct {
	last *record
	// unsure: the outcome of a write is unknown, or the operator has given up the replica that had it. Any value is right then.
	unsure bool
}

// assignKey makes a record overwrite or delete one of the newest keys, or begin a key. The first key is never written again:
// unlike Kafka, the embedded broker moves the log start when it cleans the first batch.
func (r *round) assignKey(rec *record) {
	const reach = 8

	number := len(r.keys) - r.rnd.IntN(reach)
	if number < 1 || number == len(r.keys) || r.keys[number].unsure || r.rnd.IntN(4) == 0 {
		number = len(r.keys)
		r.keys = append(r.keys, new(keyState))
	}

	state := r.keys[number]
	rec.key, rec.value = fmt.Sprint("key-", number), rec.value[:100]
	if state.last != nil {
		state.last.released = true
		if r.rnd.IntN(2) == 0 {
			rec.value, rec.released = nil, true
		}
	}

	state.last, state.unsure = rec, true
	rec.state = state
}

func (r *round) writeTable(count int) {
	for range count {
		r.write(table, smallValue)
	}
}

// TestMain blocks the goroutine that runs finalizers. The embedded broker's cleaner leaves a decoder of each compressed filler
// behind, whose finalizer closes a channel. Outside simulated time that would end the process.
func TestMain(m *testing.M) {
	blocked := make(chan struct{})
	runtime.SetFinalizer(new([64]byte), func(*[64]byte) {
		close(blocked)
		select {}
	})
	runtime.GC()
	<-blocked

	m.Run()
}

// clean runs the broker's log cleaner if it is due.
func (m *machine) clean() {
	if pace := cleanerPaces[(m.r.seed+uint64(m.id))%uint64(len(cleanerPaces))]; time.Since(m.cleaned) >= pace {
		m.broker.Cluster.Compact()
		m.cleaned = time.Now()
	}
}

// lastValues returns the table that some records make.
func lastValues(found offsets) map[*keyState]*record {
	values := make(map[*keyState]*record)
	for _, rec := range slices.SortedFunc(maps.Keys(found), func(a, b *record) int { return int(found[a] - found[b]) }) {
		if rec.value == nil {
			delete(values, rec.state)
		} else if rec.state != nil {
			values[rec.state] = rec
		}
	}
	return values
}

// wrongKey describes a key whose last value among some records is not the one that was written last. It is empty if there is none.
func (r *round) wrongKey(found offsets) string {
	values := lastValues(found)
	for _, key := range r.keys {
		switch got := values[key]; {
		case key.unsure, got == key.last, got == nil && key.last.value == nil:
		case got == nil:
			return fmt.Sprintf("%s has no value, in place of %s", key.last.key, key.last)
		case key.last.value == nil:
			return fmt.Sprintf("%s was deleted at offset %d, and has %s", key.last.key, key.last.offset, got)
		default:
			return fmt.Sprintf("%s has %s, in place of %s", key.last.key, got, key.last)
		}
	}
	return ""
}

// checkLastValues fails the round unless every broker of a healthy cluster has the right table.
func (r *round) checkLastValues() {
	r.pass(2 * tick) // for the followers' brokers
	r.checkLastCopies()

	for _, m := range r.holders() {
		if wrong := r.wrongKey(m.disk.records); wrong != "" {
			r.fail("last value", "the cluster is healthy, but on broker %s %s", m, wrong)
		}
	}
}
