package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// A wiped broker copies up to a checkpoint while the peer is ahead, has deleted and has cleaned. Then
// it follows the Raft log, and is the source of the next copy.
func TestRandomCopiesWithTransactions(t *testing.T) {
	for seed := range uint64(200) {
		w := newTxnWorld(t, seed%2 == 0, seed)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w.t = t
			peer := w.peer(2)
			for range 2 {
				w.mix(1 + w.rng.IntN(40))
				checkpoint := w.checkpoint()
				w.mix(w.rng.IntN(15))
				w.follow(peer)
				if w.p.Compacted() {
					peer.cleanTransactions(w.copyWorld, w.rng.Int64N(peer.end+1), func(offset int64) bool {
						return offset < checkpoint.Partitions[copyTP].NextOffset && w.rng.IntN(4) == 0
					})
				}
				if w.rng.IntN(2) == 0 {
					_, _ = peer.DeleteRecords(t.Context(), "", 0, w.rng.Int64N(peer.end+1))
				}
				if err := w.copyUpTo(checkpoint); err != nil {
					t.Fatal(err)
				}
				w.connect()
				w.follow(w.local)
				w.sameCommitted(peer)
				w.endAll()
				w.plain("z")
				w.follow(w.local)
				w.follow(peer)
				w.sameCommitted(peer)
				if why := w.scrub(); why != "" {
					t.Fatalf("the scrub finds %s", why)
				}
				if d, err := w.c.CompareKeys(t.Context(), w.p, w.peers.order[0]); d != nil || err != nil {
					t.Fatalf("the keys differ: %+v, %v", d, err)
				}
				peer = w.becomePeer()
			}
		})
	}
}

// An interrupted flat part goes on, also inside a batch and with a peer that has cleaned more.
func TestFlatCopyGoesOn(t *testing.T) {
	w := newTxnWorld(t, true, 1)
	w.mix(40)
	w.endAll()
	peer := w.peer(2)
	peer.cleanTransactions(w.copyWorld, peer.end, func(offset int64) bool { return offset%3 == 0 })
	for rounds := 0; w.local.end < peer.end; rounds++ {
		pushed := false
		err := w.c.Fill(copyContext(t), w.p, w.local.end, w.local.last(), w.want(), func(_ int64, b kafkawire.Batch) error {
			if pushed {
				return context.Canceled
			}
			pushed = true
			return w.local.append(produced(b))
		})
		if err != nil && !errors.Is(err, context.Canceled) || !pushed {
			t.Fatalf("round %d: %v", rounds, err)
		}
	}
	w.sameCommitted(peer)
}

// Fillers take long. If the peer's log start moves meanwhile, the flat part follows it.
func TestLogStartMovesDuringTheFillers(t *testing.T) {
	w := newTxnWorld(t, false, 1)
	w.mix(60)
	peer := w.peer(2)
	_, _ = peer.DeleteRecords(t.Context(), "", 0, 20)
	w.want().HashPoints = []partlog.HashPoint{w.pointBehind(20)} // the batches below it are pushed at once
	w.peers.hook = func() {
		if w.local.end > 0 {
			_, _ = peer.DeleteRecords(t.Context(), "", 0, peer.end-5)
		}
	}
	if err := w.fill(copyContext(t)); err != nil {
		t.Fatal(err)
	}
	w.connect()
	w.sameCommitted(peer)
}

// pointBehind returns the hash point behind the item with an offset.
func (w *txnWorld) pointBehind(offset int64) partlog.HashPoint {
	var at partlog.Position
	for i := 0; at.Offset <= offset; i++ {
		at = at.Advance(w.items[i])
	}
	return at.Point()
}

// An older log with an open transaction is continued only by a peer that still has all that follows.
func TestOlderCopyStopsAtAGap(t *testing.T) {
	const older, marker = 2, 4
	clean := func(edit func(p *partLog)) func(*txnWorld, *partLog) {
		return func(_ *txnWorld, p *partLog) { edit(p) }
	}
	for name, c := range map[string]struct {
		compacted bool
		gap       func(*txnWorld, *partLog)
	}{
		"below the log start": {false, clean(func(p *partLog) { _, _ = p.DeleteRecords(t.Context(), "", 0, marker+1) })},
		"everything deleted":  {false, clean(func(p *partLog) { _, _ = p.DeleteRecords(t.Context(), "", 0, p.end) })},
		"a removed marker":    {true, clean(func(p *partLog) { p.batches = slices.Delete(p.batches, 2, 3) })},
		"a removed end":       {true, clean(func(p *partLog) { p.batches = p.batches[:2] })},
		"an empty marker": {true, clean(func(p *partLog) {
			p.batches[2] = rewritten(p.batches[2], nil, 0)
			p.batches[2][22] = 0x30
			sealed(p.batches[2])
		})},
		"a changed batch": {true, func(w *txnWorld, p *partLog) {
			p.cleanTransactions(w.copyWorld, marker, func(int64) bool { return false })
		}},
		"a flat copy": {true, func(w *txnWorld, p *partLog) {
			if err := w.fill(copyContext(t)); err != nil {
				t.Fatal(err)
			}
			p.become(w.local, w.local.end)
		}},
	} {
		w := newTxnWorld(t, c.compacted, 1)
		w.write(0, "ab")
		w.write(0, "cd")
		w.end(0, partlog.Abort)
		w.write(0, "ef")
		w.end(0, partlog.Commit)
		c.gap(w, w.peer(2))
		w.local.become(w.full, older)
		q, _ := errors.AsType[*QuarantineError](w.fill(copyContext(t)))
		if q == nil || CauseOf(q.Reason) != CauseOutdated {
			t.Errorf("%s: %v, and the log ends at %d", name, q, w.local.end)
			continue
		}
		whole := w.peer(3)
		if err := w.fill(copyContext(t)); err != nil {
			t.Fatalf("%s, with a peer that has everything: %v", name, err)
		}
		w.sameCommitted(whole)
	}
}

// No hash shows it in a compacted log, but the state machine knows what is open.
func TestCopyRejectsAPeerThatLacksAMarker(t *testing.T) {
	w := newTxnWorld(t, true, 1)
	w.write(0, "ab")
	w.end(0, partlog.Abort)
	bad := w.peer(2)
	bad.become(w.full, 2)
	if err := bad.append(kafkawire.AppendMarker(nil, partlog.NewWriter(9).Producer, 0, true)); err != nil {
		t.Fatal(err)
	}
	good := w.peer(3)
	if err := w.fill(copyContext(t)); err != nil {
		t.Fatal(err)
	}
	w.sameCommitted(good)
}

// flip gives the marker at an index the other outcome.
func flip(p *partLog, i int) {
	it := partlog.Of(p.batches[i])
	b := kafkawire.AppendMarker(nil, it.Producer, p.batches[i].ProducerEpoch(), it.Outcome == partlog.Abort)
	copy(b, p.batches[i][:8])
	p.batches[i] = b
	p.become(p, p.end)
}

func TestHashCoversOutcomes(t *testing.T) {
	w := newTxnWorld(t, false, 1)
	w.write(0, "ab")
	w.end(0, partlog.Abort)
	w.plain("c")
	flip(w.peer(2), 1)
	good := w.peer(3)
	if err := w.fill(copyContext(t)); err != nil {
		t.Fatal(err)
	}
	w.sameCommitted(good)
	flip(w.local, 1)
	if why := w.scrub(); CauseOf(why) != CauseDivergent || why == "" {
		t.Errorf("the scrub finds %q", why)
	}
}

func TestScrubComparesTheStableOffset(t *testing.T) {
	w := newTxnWorld(t, true, 1)
	w.write(0, "ab")
	w.end(0, partlog.Commit)
	w.write(1, "cd")
	ended, open := partlog.NewWriter(0).Producer, partlog.NewWriter(1).Producer
	for want, edit := range map[string]func(){
		"":                                    func() {},
		"offset 0: the broker keeps":          func() { w.local.txns.producers[ended] = logProducer{open: 0} },
		"offset 3: a transaction is open the": func() { delete(w.local.txns.producers, open) },
	} {
		w.local.become(w.full, w.full.end)
		edit()
		if why := w.scrub(); !strings.Contains(why, want) || (why == "") != (want == "") {
			t.Errorf("the scrub finds %q, want %q", why, want)
		}
	}
	delete(w.local.txns.producers, open)
	w.local.txns.producers[ended], w.p.flatEnd = logProducer{open: -1}, 5
	if why := w.scrub(); why != "" {
		t.Errorf("in a flat copy the scrub finds %q", why)
	}
}

// Records that are aborted or undecided are no key's last value, and a published one is found.
func TestLastValuesCountOnlyCommittedRecords(t *testing.T) {
	w := newTxnWorld(t, true, 1)
	w.plain("ab")
	w.write(0, "a")
	w.end(0, partlog.Abort)
	w.write(1, "b")
	w.peer(2).cleanTransactions(w.copyWorld, 4, func(int64) bool { return false })
	w.local.become(w.full, w.full.end)
	if d, err := w.c.CompareKeys(t.Context(), w.p, 2); d != nil || err != nil {
		t.Errorf("one broker still has an aborted record: %+v, %v", d, err)
	}
	flip(w.local, 2)
	if d, err := w.c.CompareKeys(t.Context(), w.p, 2); d == nil || *d != (KeyDifference{2, 0}) || err != nil {
		t.Errorf("one broker has committed it: %+v, %v", d, err)
	}
}

// adopt begins the partition anew, from a log of other producers that begins with an aborted transaction.
func (w *txnWorld) adopt() (holder *partLog) {
	holder = &partLog{}
	for i, commit := range []bool{false, true, false, true} {
		b := w.batch(int64(1000+i), 0, "abc")
		marker := kafkawire.Batch(kafkawire.AppendMarker(nil, b.ProducerID(), 0, commit))
		b[7], marker[7] = byte(4*i), byte(4*i+3)
		holder.batches, holder.end = append(holder.batches, b, marker), int64(4*i+4)
	}
	holder.become(holder, holder.end)
	at := partlog.Position{Offset: holder.end, Next: partlog.Adopted(holder.end), Hash: 34}
	w.group, w.p.adopted, holder.adopted = fsm.NewGroup(1), holder.end, holder.end
	w.apply(fsm.Control(fsm.KindOpenAdopted, &fsm.Open{CatalogIndex: 1, Topic: copyTP.Topic, Name: "copied", Total: 4, Partitions: []int32{copyTP.Partition},
		Adopted: &fsm.Adopted{Transactions: true, Partitions: slices.Repeat([]fsm.AdoptedPartition{{End: at.Offset, Hash: at.Hash, HashPoints: []partlog.HashPoint{at.Point()}}}, 4)}}))
	w.full = holder.copyOf(holder.end)
	w.peers.order, w.peers.logs[2] = []int32{2}, holder
	return holder
}

// The adopted part is copied flat, and what follows is replayed and proved by the hash. No filler
// moves the log start.
func TestAdoptedLogIsCopiedFlat(t *testing.T) {
	for _, later := range []int{0, 20} {
		w := newTxnWorld(t, false, 2)
		peer := w.adopt()
		for range 2 {
			w.mix(later)
			w.follow(peer)
			if err := w.fill(copyContext(t)); err != nil {
				t.Fatal(err)
			}
			w.connect()
			w.sameCommitted(peer)
			if why := w.scrub(); why != "" || w.local.start != 0 || w.p.flatEnd != w.p.adopted || len(w.local.committed(t, w.p.adopted)) != 6 {
				t.Fatalf("the log starts at %d and is flat up to %d; the scrub finds %q", w.local.start, w.p.flatEnd, why)
			}
			peer = w.becomePeer()
		}
	}
}

// lockstep leave has removed an earlier cluster's fillers. Any other gap in a log that is not compacted is a missing batch.
func TestGapInAnAdoptedLog(t *testing.T) {
	for _, c := range []struct {
		gapsEnd        int64
		copying, scrub string // what the copy and the scrub report
	}{
		{15, "", ""},
		{9, "the batch at offset 15 should be at offset 10", "there is no batch: the next one is at offset 15"},
		{0, "the batch at offset 3 should be at offset 0", "there is no batch: the next one is at offset 3"},
	} {
		t.Run(fmt.Sprint("gaps up to offset ", c.gapsEnd), func(t *testing.T) {
			w := newTxnWorld(t, false, 2)
			w.p.sourceGapsEnd = c.gapsEnd
			holder := w.adopt()
			record := func(offset byte) kafkawire.Batch {
				b := w.batch(partlog.ProducerID(copyTP.Topic+1), 0, "a")
				kafkawire.LeaveTransaction(b)
				b[7] = offset
				return b
			}
			holder.batches = []kafkawire.Batch{record(3), record(9), record(15)}

			wantReport(t, "the copy", w.fillUntilProblem(), c.copying)
			if got := len(w.local.committed(t, w.local.end)); (got == 3) != (c.copying == "") {
				t.Errorf("%d records were copied", got)
			}

			w.local.become(holder, holder.end)
			w.local.adopted = holder.adopted
			wantReport(t, "the scrub of the adopted broker", w.scrub(), c.scrub)
		})
	}
}

// fillUntilProblem returns the first problem that a copy reports, or "" if the copy completes without one. Left alone, the copy
// would try again for ever.
func (w *copyWorld) fillUntilProblem() (problem string) {
	w.t.Helper()
	ctx, cancel := context.WithCancel(copyContext(w.t))
	defer cancel()
	w.p.onCopyError = func(reported string) {
		if reported != "" {
			problem = reported
			cancel()
		}
	}

	if err := w.fill(ctx); err != nil && problem == "" {
		w.t.Fatalf("the copy ends without reporting a problem: %v", err)
	}
	return problem
}

// wantReport requires a report that contains want, or no report if want is empty.
func wantReport(t *testing.T, who, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s reports %q, want %q", who, got, want)
	}
}

func TestHashBeginsAtTheAdoptedEnd(t *testing.T) {
	w := newTxnWorld(t, false, 2)
	holder := w.adopt()
	w.write(0, "ab")
	w.end(0, partlog.Abort)
	w.plain("c")
	w.follow(holder)
	w.local.become(holder, holder.end)
	if why := w.scrub(); why != "" {
		t.Fatalf("on the holder the scrub finds %q", why)
	}
	flip(w.local, 9)
	if why := w.scrub(); why == "" {
		t.Error("the scrub misses another outcome")
	}
	w.local.empty()
	flip(holder, 9)
	good := w.peer(3)
	good.adopted = holder.adopted
	if err := w.fill(copyContext(t)); err != nil {
		t.Fatal(err)
	}
	w.sameCommitted(good)
}
