package fsm

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/fsm/txnids"
)

// heldState is what a node holds of the catalog's Raft group. Topic 1 has 100 partitions.
type heldState struct {
	t             *testing.T
	raft, applier *Group
	checkpoints   [3][]byte // the checkpoint, and two pending ones
}

func newHeldState(t *testing.T) *heldState {
	h := &heldState{t: t, raft: NewGroup(CatalogGroup), applier: NewGroup(CatalogGroup)}
	h.apply(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: FeatureLevel, Seed: 1}))
	h.apply(Control(KindSwitchTransactions, txnids.SwitchTransactions{On: true}))
	h.apply(Control(KindKeepSpans, KeepSpans{}))
	h.create("orders", 100)
	return h
}

func (h *heldState) apply(c Command) Result {
	index, entry := h.raft.Index+1, EncodeEntry(1, []Command{c})
	results, err := h.raft.ApplyInTerm(1, index, entry)
	if err != nil || results[0].Verdict == Rejected {
		h.t.Fatalf("%+v, %v", results, err)
	}
	if _, err := h.applier.Apply(index, entry); err != nil {
		h.t.Fatal(err)
	}
	return results[0]
}

func (h *heldState) create(name string, partitions int32) {
	open := Open{Name: name, Total: partitions}
	open.Topic = h.apply(Control(KindCreateTopic, CreateTopic{Name: name, Partitions: partitions, Groups: 1})).Topic
	for n := range partitions {
		open.Partitions = append(open.Partitions, n)
	}
	h.apply(Control(KindOpen, open))
}

func (h *heldState) commit(group int, tp TP) {
	h.apply(CommitCommand([]consumers.OffsetCommit{{Group: fmt.Sprint("group-", group), Epoch: 1, RetentionMs: -1,
		Offsets: []consumers.OffsetToCommit{{TP: tp, Offset: 1}}}}))
}

func (h *heldState) produce(i int) {
	h.apply(AppendCommand(inTurn(i), makeBatch(batchSpec{pid: ClientProducerBase + int64(i/100)})))
}

// lengthen gives a partition all the hash points and spans that it may have.
func (h *heldState) lengthen(i int) {
	for _, g := range []*Group{h.raft, h.applier} {
		p := g.Partitions[inTurn(i)]
		for len(p.HashPoints) < MaxHashPoints {
			p.countBytes(HashPointBytes)
			p.take(makeBatch(batchSpec{count: 1000}), 0)
		}
		for n := range int64(maxSpans) {
			p.Spans = append(p.Spans, Span{End: 1000 * (n + 1), Bytes: 1 << 30, FirstMs: 1 << 40, NewestMs: 1 << 40})
		}
	}
}

func (h *heldState) measure() (heap, counted int) {
	for i := range h.checkpoints {
		h.checkpoints[i] = h.applier.Encode()
	}
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)

	var m Memory
	m.Add(h.raft)
	runtime.KeepAlive(h)
	return int(stats.HeapAlloc), m.Total()
}

func inTurn(i int) TP { return TP{Topic: 1, Partition: int32(i % 100)} }

// documentedBytes returns the figure in a row of the manual.
func documentedBytes(t *testing.T, row string) int {
	page, err := os.ReadFile("../docs/reference/limits.md")
	found := regexp.MustCompile(`(?m)^\| ` + row + `[^|]*\| ([\d,]+)`).FindSubmatch(page)
	if err != nil || found == nil {
		t.Fatalf("limits.md has no figure for %q: %v", row, err)
	}
	n, _ := strconv.Atoi(strings.ReplaceAll(string(found[1]), ",", ""))
	return n
}

func TestMemoryIsWhatTheHeapHolds(t *testing.T) {
	for _, c := range []struct {
		row   string
		count int
		add   func(h *heldState, i int)
	}{
		{"an idempotent producer", 30_000, (*heldState).produce},
		{"a committed offset", 20_000, func(h *heldState, i int) { h.commit(i/100, inTurn(i)) }},
		{"a consumer group", 3000, func(h *heldState, i int) { h.commit(i, inTurn(0)) }},
		{"a transactional id", 5000, func(h *heldState, i int) {
			who := txnids.Requester{ID: fmt.Sprint("sink-", i), ProducerEpoch: txnids.NoProducer}
			h.apply(Binary(&txnids.InitProducer{Requester: who, TimeoutMs: 1000, Unused: ClientProducerBase + int64(i), MaxIDs: 5000}))
		}},
		{"a partition of a share group", 10_000, func(h *heldState, i int) {
			key := sharestate.Key{Group: fmt.Sprint("group-", i/100), TP: inTurn(i)}
			h.apply(Binary(&sharestate.Open{Key: key, StateEpoch: h.raft.StateEpoch(), Term: 1}))
		}},
		{"a topic with one", 500, func(h *heldState, i int) { h.create(fmt.Sprint("topic-", i), 1) }},
		{"an empty partition", 3000, func(h *heldState, i int) {
			if i == 0 {
				h.create("wide", 3000)
			}
		}},
		{"a partition with a long log", 100, (*heldState).lengthen},
	} {
		t.Run(c.row, func(t *testing.T) {
			h := newHeldState(t)
			heapBefore, countedBefore := h.measure()
			for i := range c.count {
				c.add(h, i)
			}
			heap, counted := h.measure()

			heap, counted = (heap-heapBefore)/c.count, (counted-countedBefore)/c.count
			documented := documentedBytes(t, c.row)
			t.Logf("%d bytes on the heap, %d counted, %d documented", heap, counted, documented)
			if max(heap, counted, documented) > 2*min(heap, counted, documented) {
				t.Error("they differ by more than a factor of two")
			}
		})
	}
}

func TestEvictedProducersLeaveTheHeap(t *testing.T) {
	h := newHeldState(t)
	before, _ := h.measure()
	for i := range 30_000 {
		h.produce(i)
	}
	full, _ := h.measure()

	h.raft.ClockMs += ProducerProtectionMs
	h.applier.ClockMs += ProducerProtectionMs
	h.apply(evictAll)
	if after, _ := h.measure(); after-before > (full-before)/20 {
		t.Errorf("the heap had %d bytes, %d with producers, and %d afterwards", before, full, after)
	}
}

func TestCheckpointFromASnapshotDropsConsumerGroups(t *testing.T) {
	h := newHeldState(t)
	h.commit(1, inTurn(0))
	installed := reload(t, h.raft)
	installed.DropCoordinatorState()
	if got, want := dump(installed), dump(h.applier); got != want {
		t.Errorf("from a snapshot:\n%s\nfrom the log:\n%s", got, want)
	}
}
