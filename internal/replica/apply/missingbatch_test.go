package apply

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// behind commits a batch that the other nodes' brokers refuse, and later ones. This node skips
// them all, because it gets a leader's snapshot.
func (w *world) behind(p *twin, tp fsm.TP) Refusal {
	w.t.Helper()
	part := w.heads[w.groups[tp]].Partitions[tp]
	r := Refusal{Group: w.groups[tp], TP: tp, Index: w.heads[w.groups[tp]].Index + 1, Offset: part.NextOffset, Hash: part.Hash, Sequence: part.Sequence}
	p.mu.Lock()
	p.ends[tp] = r.Offset
	p.mu.Unlock()
	for range 3 {
		w.commitSilently(w.groups[tp], w.appendCmd(tp, 2, 20))
	}
	w.logs[w.groups[tp]].install(w.heads[w.groups[tp]])
	return r
}

func (w *world) stands(b Batch, want string) {
	w.t.Helper()
	w.await("it says "+want, func() bool { return w.applier.BatchStatus(b, 0) == want })
}

// everywhere gives the peer's broker every committed batch.
func (p *twin) everywhere(tp fsm.TP) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.ends, tp)
}

// A leader's snapshot carries a node past a batch that the other brokers refuse. The node
// reports that it lacks the batch, keeps it from its broker, and continues after the
// truncation.
func TestSkippedBatchIsReportedMissing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ wiped, down, restarted bool }{
		"at once":                  {},
		"its broker lacks more":    {wiped: true},
		"down when it is cut":      {down: true},
		"down, and lacks more":     {down: true, wiped: true},
		"restarted before the cut": {restarted: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, p := newCopyingWorld(t)
			w.open(1, 1, "a", 0)
			w.send(tpA, 5)
			w.settled()
			if c.wiped {
				w.stop()
				w.broker.stop()
				w.broker.wipe()
				w.broker.start()
				w.start()
			}
			r := w.behind(p, tpA)
			if c.restarted {
				w.restart()
			}
			w.stands(r.Batch(), BatchMissing)
			if s := w.applier.BatchStatus(r.Batch(), 2); s != BatchMissing {
				t.Fatalf("asked for a vote it says %s", s)
			}
			p.everywhere(tpA) // as if another broker accepted it now
			w.await("it keeps the batch back", func() bool {
				tr := w.applier.Status(1).Offline
				return len(tr) == 1 && strings.Contains(tr[0].Reason, errVotedToTruncate.Error())
			})
			if s := w.applier.BatchStatus(r.Batch(), 0); s != BatchMissing {
				t.Errorf("pledged it says %s", s)
			}
			if c.down {
				w.stop()
			}
			w.cutAt(r)
			w.send(tpA, 2)
			if c.down {
				w.start()
			}
			w.settled()
			w.send(tpA, 4)
			w.settled()
			w.restart()
			w.settled()
			w.paths(map[Path]uint64{PathQuarantine: 0})
		})
	}
}

// After the truncation vote ends, the copy continues.
func TestPledgeForAMissingBatchEnds(t *testing.T) {
	t.Parallel()
	w, p := newCopyingWorld(t)
	w.open(1, 1, "a", 0)
	w.send(tpA, 5)
	w.settled()
	r := w.behind(p, tpA)
	w.stands(r.Batch(), BatchMissing)
	w.applier.BatchStatus(r.Batch(), 2)
	w.applier.BatchStatus(r.Batch(), 3)
	w.applier.ReleaseVote(tpA, 2)
	if s := w.applier.BatchStatus(Batch{TP: tpA, Offset: r.Offset, Index: r.Index - 1}, 0); s != BatchUnknown {
		t.Errorf("of an entry that it had it says %s", s)
	}
	if s := w.applier.BatchStatus(Batch{TP: tpA, Offset: r.Offset}, 0); s != BatchUnknown {
		t.Errorf("of an entry without a name it says %s", s)
	}
	p.everywhere(tpA)
	w.applier.ReleaseVote(tpA, 3)
	w.settled()
	if s := w.applier.BatchStatus(r.Batch(), 0); s != BatchPresent {
		t.Errorf("holding it, it says %s", s)
	}
	// A batch that came with a copy counts as held once, even if it is lost later.
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	p.mu.Lock()
	p.ends[tpA] = r.Offset
	p.mu.Unlock()
	l := w.logs[1]
	l.mu.Lock()
	l.base, l.first = w.heads[1].Encode(), w.heads[1].Index+1
	l.mu.Unlock()
	w.start()
	w.await("its copy has come as far as it can", func() bool {
		tr := w.applier.Status(1).Offline
		return len(tr) == 1 && strings.Contains(tr[0].Reason, "its log ends at")
	})
	if s := w.applier.BatchStatus(r.Batch(), 0); s != BatchUnknown {
		t.Errorf("of what it once had it says %s", s)
	}
}

// A quarantined copy never got the batches that were committed later. The truncation vote keeps them
// away.
func TestQuarantinedCopyLacksLaterBatches(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		w := newWorld(t, 1, nil)
		w.open(1, 1, "a", 0)
		w.send(tpA, 3)
		w.settled()
		before := Batch{TP: tpA, Offset: w.end(tpA) - 1, Index: w.heads[1].Index}
		w.applier.lane(tpA).startQuarantine("divergent: for the test")
		w.quarantined(tpA)
		part := w.heads[1].Partitions[tpA]
		r := Refusal{TP: tpA, Index: w.heads[1].Index + 1, Offset: part.NextOffset, Hash: part.Hash, Sequence: part.Sequence}
		w.send(tpA, 2)
		w.dealt(1)
		if restarted {
			w.restart()
			w.quarantined(tpA)
			w.dealt(1)
		}
		w.stands(r.Batch(), BatchMissing)
		if s := w.applier.BatchStatus(before, 0); s != BatchUnknown {
			t.Errorf("of what it may have had it says %s", s)
		}
		if s := w.applier.BatchStatus(r.Batch(), 2); s != BatchMissing {
			t.Fatalf("asked for a vote it says %s", s)
		}
		if err := w.applier.Release(tpA); err != nil {
			t.Fatal(err)
		}
		w.await("it keeps away", func() bool {
			tr := w.applier.Status(1).Offline
			return len(tr) == 1 && strings.Contains(tr[0].Reason, errVotedToTruncate.Error())
		})
		w.cutAt(r)
		w.send(tpA, 1)
		w.settled()
	}
}

// A checkpoint may hold a batch that was truncated later. A broker that has the new batches at
// those offsets is right, even if its log ends exactly where the checkpoint's does.
func TestCheckpointWithATruncatedBatch(t *testing.T) {
	t.Parallel()
	w, _ := newCopyingWorld(t)
	w.open(1, 1, "a", 0)
	r, cure := w.poison(tpA, 3)
	base, index, end := w.heads[1].Encode(), w.heads[1].Index, w.end(tpA)
	w.cutAt(r)
	w.cured(tpA, cure)
	w.commit(1, w.appendCmd(tpA, int32(end-r.Offset)-1, 40), w.appendCmd(tpA, 1, 41))
	w.settled()
	for range 2 {
		w.stop()
		l := w.logs[1]
		l.mu.Lock()
		l.base, l.tail, l.first = base, index, index+1
		l.mu.Unlock()
		w.start()
		w.settled()
		w.paths(map[Path]uint64{PathQuarantine: 0})
		w.stop()
		w.broker.stop()
		w.broker.wipe()
		w.broker.start()
		w.start()
	}
}

// If the broker had the batch and lost it, the node does not allow its truncation.
func TestLostBatchIsNotReportedMissing(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 2)
	w.settled()
	restore := w.broker.saved()
	at := w.end(tpA)
	index := w.heads[1].Index + 1
	w.send(tpA, 2)
	w.settled()
	w.broker.stop()
	restore()
	w.broker.start()
	h := w.refuse(tpA, kerr.InvalidRecord, -1)
	r := w.refusedAt(tpA, at)
	if r.Index != index {
		t.Fatalf("refused: %+v", r)
	}
	if s := w.applier.BatchStatus(r.Batch(), 0); s != BatchUnknown {
		t.Errorf("of what it has lost it says %s", s)
	}
	h.Remove()
	watch.Signal(w.applier.lane(tpA).requests.retryNow)
	w.settled()
}

// A leader's snapshot carries a node past a batch that its own broker refused. The node still
// reports the refusal, also after a restart, until the broker accepts the batch.
func TestRefusalOutlivesASnapshot(t *testing.T) {
	t.Parallel()
	w, p := newCopyingWorld(t)
	w.open(1, 1, "a", 0)
	r, cure := w.poison(tpA, 2)
	gaps := func(edit func([][2]uint64) [][2]uint64) {
		w.logs[1].mu.Lock()
		defer w.logs[1].mu.Unlock()
		w.logs[1].gaps = edit(w.logs[1].gaps)
	}
	p.mu.Lock()
	p.ends[tpA] = r.Offset
	p.mu.Unlock()
	w.commitSilently(1, w.appendCmd(tpA, 1, 30))
	w.logs[1].install(w.heads[1])
	w.stands(r.Batch(), BatchRefused)
	l := w.applier.lane(tpA)
	w.await("it copies", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.compared() && l.progress.target > r.Offset
	})
	if s := w.applier.BatchStatus(r.Batch(), 2); s != BatchMissing {
		t.Errorf("asked for a vote while it copies it says %s", s)
	}
	w.applier.ReleaseVote(tpA, 2)
	w.restart()
	w.stands(r.Batch(), BatchMissing)
	// It keeps reporting the refusal. If every log has trimmed the entry, only this report
	// leads to the truncation.
	said := w.applier.Refusals()
	if len(said) != 1 || said[0].Since.IsZero() {
		t.Fatalf("it says that it refused %+v", said)
	}
	said[0].Since = r.Since
	if said[0] != r {
		t.Errorf("it says that it refused %+v, want %+v", said[0], r)
	}
	cure()
	p.everywhere(tpA)
	w.settled()
	if said := w.applier.Refusals(); len(said) > 0 {
		t.Errorf("it has what it refused once, and says %+v", said)
	}
	gaps(func([][2]uint64) [][2]uint64 { return nil })
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	p.mu.Lock()
	p.ends[tpA] = r.Offset
	p.mu.Unlock()
	log := w.logs[1]
	log.mu.Lock()
	log.base, log.first = w.heads[1].Encode(), w.heads[1].Index+1
	log.mu.Unlock()
	w.start()
	w.await("its copy has come as far as it can", func() bool {
		tr := w.applier.Status(1).Offline
		return len(tr) == 1 && strings.Contains(tr[0].Reason, "its log ends at")
	})
	if s := w.applier.BatchStatus(r.Batch(), 0); s != BatchUnknown {
		t.Errorf("of what it once took it says %s", s)
	}
}
