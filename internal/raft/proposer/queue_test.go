package proposer

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"lockstep/fsm"
)

// queuedBatch returns the n-th batch of a partition, of about size bytes.
func queuedBatch(partition int32, n, size int) *proposal {
	return &proposal{tp: fsm.TP{Topic: 1, Partition: partition}, cmd: fsm.Command{Kind: fsm.KindAppend, Body: append(fmt.Appendf(nil, "%d|", n), make([]byte, size)...)}}
}

// A small batch that is queued after many large ones is in one of the next two entries. Large
// batches still proceed beside many small ones.
func TestSmallProposalsPassLargeOnes(t *testing.T) {
	const entry = 256 << 10
	var q proposals
	for p := range int32(48) {
		q.add(queuedBatch(p, 0, 1<<20))
	}
	q.next(entry, false)
	small := queuedBatch(100, 0, 100)
	q.add(small)
	q.next(entry, false)
	for ; small.queued; q.next(entry, false) {
		if len(q.large.items) < 46 {
			t.Fatalf("%d large batches went first", 47-len(q.large.items))
		}
	}
	large := len(q.large.items)
	for i := range 100 {
		for p := range int32(16) {
			q.add(queuedBatch(200+p, i, 16<<10))
		}
		q.next(entry, false)
	}
	if got := large - len(q.large.items); got < 18 || got > 22 {
		t.Errorf("%d large batches went beside 100 entries' worth of small ones, want half of the bytes", got)
	}
}

// One entry with a batch larger than entries usually are is in flight at a time. Smaller ones go
// beside it.
func TestOneLargeProposalInFlight(t *testing.T) {
	const entry = 256 << 10
	var q proposals
	small := queuedBatch(1, 0, 100)
	q.add(queuedBatch(0, 0, 1<<20))
	q.add(small)
	if got := q.next(entry, true); len(got) != 1 || got[0] != small {
		t.Errorf("%d proposals beside a large entry, want the small one", len(got))
	}
	if got := q.next(entry, true); got != nil {
		t.Errorf("a second large entry: %d proposals", len(got))
	}
	if got := q.next(entry, false); len(got) != 1 {
		t.Errorf("%d proposals after the large entry, want one", len(got))
	}
	q.add(queuedBatch(0, 1, largeProposal))
	if got := q.next(entry, true); len(got) != 1 {
		t.Errorf("%d proposals, want the one that fits into an entry", len(got))
	}
}

// After any sequence of adding, withdrawing and taking, the batches of a partition are in order
// and none is lost.
func TestProposalsKeepTheOrderOfPartitions(t *testing.T) {
	var q proposals
	sent, got := map[fsm.TP]int{}, map[fsm.TP]int{}
	var queued []*proposal
	left := func(batch []*proposal) {
		for _, p := range batch {
			var n int
			if _, err := fmt.Sscanf(string(p.cmd.Body[:8]), "%d|", &n); err != nil {
				t.Fatal(err)
			}
			if n < got[p.tp] {
				t.Fatalf("%s: batch %d after %d", p.tp, n, got[p.tp]-1)
			}
			got[p.tp] = n + 1
		}
	}
	for range 20_000 {
		switch rand.IntN(5) {
		case 0, 1, 2:
			p := queuedBatch(rand.Int32N(6), 0, 8+rand.IntN([]int{100, 2 * largeProposal}[rand.IntN(2)]))
			p.cmd.Body = append(fmt.Appendf(nil, "%d|", sent[p.tp]), p.cmd.Body...)
			sent[p.tp]++
			q.add(p)
			queued = append(queued, p)
		case 3:
			left(q.next(4*largeProposal, false))
		default:
			if i := rand.IntN(len(queued) + 1); i < len(queued) && queued[i].queued {
				q.withdraw(queued[i])
			}
		}
	}
	left(q.drain())
	if q.bytes() != 0 || len(q.partitions) != 0 {
		t.Errorf("%d bytes and %d partitions are left", q.bytes(), len(q.partitions))
	}
}

// While a log is full, control commands go first. Commands of consumer groups keep their
// order: no generation passes an earlier commit.
func TestConsumerGroupCommandsKeepOrder(t *testing.T) {
	var q proposals
	for _, kind := range []fsm.Kind{fsm.KindCommitOffsets, fsm.KindBeginGeneration, fsm.KindCreateTopic, fsm.KindDeleteGroup} {
		q.add(&proposal{cmd: fsm.Command{Kind: kind}})
	}
	if got := q.nextControl(1 << 20); len(got) != 1 || got[0].cmd.Kind != fsm.KindCreateTopic {
		t.Errorf("%d commands went first", len(got))
	}
	var left []fsm.Kind
	for _, p := range q.next(1<<20, false) {
		left = append(left, p.cmd.Kind)
	}
	if want := fmt.Sprint([]fsm.Kind{fsm.KindCommitOffsets, fsm.KindBeginGeneration, fsm.KindDeleteGroup}); fmt.Sprint(left) != want {
		t.Errorf("left are %v, want %s", left, want)
	}
}
