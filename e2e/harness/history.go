//go:build e2e

package harness

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// OpState is what the producer knows of one record it sent.
type OpState uint8

const (
	opUnknown OpState = iota // no response, or one that leaves the outcome open
	OpAcked
)

// Op is one record sent.
type Op struct {
	Partition int32
	Sent      time.Time
	State     OpState
	offset    int64     // valid when acked
	atLeast   int64     // highest offset of the partition acked before this was sent, or -1
	acked     time.Time // when the acknowledgement arrived
}

// History is everything that the producers and the consumer of a test saw. Its
// methods may be called from any goroutine.
type History struct {
	Mu       sync.Mutex
	Topic    string
	Ops      map[string][]Op       // by producer; the index is the record's counter
	AckTimes map[int32][]time.Time // by partition, in order of arrival
	maxAcked map[int32]int64
	consumed map[int32][]Stored
	changed  chan struct{} // closed and replaced at every acknowledgement and read
	gaps     []Gap         // see ExpectGaps
}

func NewHistory(topic string) *History {
	return &History{Topic: topic, Ops: map[string][]Op{}, AckTimes: map[int32][]time.Time{},
		maxAcked: map[int32]int64{}, consumed: map[int32][]Stored{}, changed: make(chan struct{})}
}

// Payload is unique over all producers of a test.
func Payload(producer string, counter int, partition int32) string {
	return fmt.Sprintf("%s/%d/%d/%s", producer, counter, partition, Padding)
}

const Padding = "................................................................"

// Sent notes that a record is about to be sent and returns its counter.
func (h *History) Sent(producer string, partition int32) (counter int) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	atLeast, ok := h.maxAcked[partition]
	if !ok {
		atLeast = -1
	}
	h.Ops[producer] = append(h.Ops[producer], Op{Partition: partition, Sent: time.Now(), atLeast: atLeast})
	return len(h.Ops[producer]) - 1
}

// Ack notes an acknowledgement.
func (h *History) Ack(producer string, counter int, offset int64, at time.Time) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	o := &h.Ops[producer][counter]
	o.State, o.offset, o.acked = OpAcked, offset, at
	h.AckTimes[o.Partition] = append(h.AckTimes[o.Partition], at)
	if last, ok := h.maxAcked[o.Partition]; !ok || offset > last {
		h.maxAcked[o.Partition] = offset
	}
	h.wakeLocked()
}

// consume notes a record that the consumer was given.
func (h *History) consume(partition int32, s Stored) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.consumed[partition] = append(h.consumed[partition], s)
	h.wakeLocked()
}

// wakeLocked wakes all who wait; h.mu must be held.
func (h *History) wakeLocked() {
	close(h.changed)
	h.changed = make(chan struct{})
}

// WaitFor returns when ok, called with h.mu held, is true, or when ctx ends.
func (h *History) WaitFor(ctx context.Context, ok func() bool) error {
	for {
		h.Mu.Lock()
		done, changed := ok(), h.changed
		h.Mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// WaitAcks returns when every partition has n acknowledgements that arrived
// after since.
func (h *History) WaitAcks(ctx context.Context, partitions int32, since time.Time, n int) error {
	err := h.WaitFor(ctx, func() bool {
		for p := range partitions {
			times := h.AckTimes[p]
			if len(times) < n || !times[len(times)-n].After(since) {
				return false
			}
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("wait for %d acknowledgements on each of %d partitions: %w (%s)", n, partitions, err, h.behind(partitions, since))
	}
	return nil
}

func (h *History) behind(partitions int32, since time.Time) string {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	var s []string
	for p := range partitions {
		n := 0
		for _, at := range h.AckTimes[p] {
			if at.After(since) {
				n++
			}
		}
		s = append(s, fmt.Sprintf("%d: %d", p, n))
	}
	return fmt.Sprintf("got by partition %v", s)
}

// Counts returns how many records were sent and how many acknowledged.
func (h *History) Counts() (sent, acked int) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	for _, ops := range h.Ops {
		sent += len(ops)
		for _, o := range ops {
			if o.State == OpAcked {
				acked++
			}
		}
	}
	return sent, acked
}

// acked returns how many records of one producer were acknowledged.
func (h *History) acked(producer string) int {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	n := 0
	for _, o := range h.Ops[producer] {
		if o.State == OpAcked {
			n++
		}
	}
	return n
}

// Ends returns, for each partition, the offset after the highest acknowledged.
func (h *History) Ends() map[int32]int64 {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	m := map[int32]int64{}
	for p, o := range h.maxAcked {
		m[p] = o + 1
	}
	return m
}

// LongestGap returns the longest time without an acknowledgement, on any of the
// given partitions taken together, of the pauses that were not over at from and
// had begun before until.
func (h *History) LongestGap(partitions []int32, from, until time.Time) time.Duration {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	var all []time.Time
	for _, p := range partitions {
		all = append(all, h.AckTimes[p]...)
	}
	slices.SortFunc(all, time.Time.Compare)
	var longest time.Duration
	for i := 1; i < len(all); i++ {
		if all[i].After(from) && all[i-1].Before(until) {
			longest = max(longest, all[i].Sub(all[i-1]))
		}
	}
	return longest
}

// WorstGap is LongestGap of the one partition that waited longest.
func (h *History) WorstGap(partitions []int32, from, until time.Time) time.Duration {
	var worst time.Duration
	for _, p := range partitions {
		worst = max(worst, h.LongestGap([]int32{p}, from, until))
	}
	return worst
}
