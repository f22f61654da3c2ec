package repair

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
)

// newHoleWorld has a log of 60 batches of one record, with several hash points. Node 2 lacks some offsets.
func newHoleWorld(t *testing.T, without ...fsm.Loss) *copyWorld {
	w := newCopyWorld(t, true)
	for range 60 {
		w.commit(1, 100<<10)
	}
	w.peer(2).compact(t, w.rng, func(offset int64) bool { return fsm.LostRanges(without).Skip(offset) == offset })
	return w
}

func (w *copyWorld) mustFill() {
	w.t.Helper()
	if err := w.fill(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

// scrubAll reads the local log until a finding would be confirmed.
func (w *copyWorld) scrubAll(cfg ScrubConfig) *Scrubber {
	cfg.Broker = w.local
	s := NewScrubber(nil, cfg, hclog.NewNullLogger())
	for i := 0; i < 30 && len(w.p.findings) == 0; i++ {
		_, _ = s.step(w.t.Context(), s.logOf(w.p), scrubBytes) // the findings tell
	}
	return s
}

var lostRange, otherGap = fsm.Loss{From: 5, To: 25}, fsm.Loss{From: 40, To: 41}

// After a loss the scrub excuses the lost offsets and nothing else, and goes on comparing hashes.
func TestScrubAfterALoss(t *testing.T) {
	for name, tc := range map[string]struct {
		without []fsm.Loss
		harm    func(w *copyWorld)
		finding string
	}{
		"the lost offsets": {[]fsm.Loss{lostRange}, func(*copyWorld) {}, ""},
		"another filler":   {[]fsm.Loss{lostRange, otherGap}, func(*copyWorld) {}, "divergent: offset 40: there is no record"},
		"a longer filler":  {[]fsm.Loss{{From: 5, To: 26}}, func(*copyWorld) {}, "divergent: offset 25: there is no record"},
		"a missing batch": {[]fsm.Loss{lostRange}, func(w *copyWorld) {
			w.local.batches = slices.Delete(w.local.batches, len(w.local.batches)-2, len(w.local.batches)-1)
		}, "divergent: offset 58: there is no batch"},
		"another record": {[]fsm.Loss{lostRange}, func(w *copyWorld) { forge(w.local, len(w.local.batches)-3) }, "its hash differs"},
	} {
		w := newHoleWorld(t, tc.without...)
		w.mustFill()
		w.p.onlyLost, w.p.lost = true, fsm.LostRanges{lostRange}
		tc.harm(w)
		to, _ := w.scrubAll(ScrubConfig{}).Proved(w.p)
		if got := strings.Join(w.p.findings, "; "); !strings.Contains(got, tc.finding) || (got == "") != (tc.finding == "") || (to == 60) != (got == "") {
			t.Errorf("%s: proved up to %d, findings %q", name, to, got)
		}
	}
}

// A node that has just started may not have read its catalog to the end.
func TestScrubAwaitsTheLostRanges(t *testing.T) {
	w := newHoleWorld(t, lostRange)
	w.mustFill()
	w.p.onlyLost = true
	s := w.scrubAll(ScrubConfig{AwaitLost: func(context.Context) error { w.p.lost = fsm.LostRanges{lostRange}; return nil }})
	if to, _ := s.Proved(w.p); to != 60 || len(w.p.findings) > 0 {
		t.Errorf("proved up to %d, findings %q", to, w.p.findings)
	}
}

// A copy gets just the catalog's gaps, from a peer with more of them or with none.
func TestCopyAfterALoss(t *testing.T) {
	w := newHoleWorld(t, lostRange, otherGap)
	w.peer(3)
	w.p.onlyLost, w.p.lost = true, fsm.LostRanges{lostRange}
	w.mustFill()
	want := w.full.copyOf(w.full.end)
	want.compact(t, w.rng, func(offset int64) bool { return w.p.lost.Skip(offset) == offset })
	w.same(want)
	if w.peers.calls[3] == 0 {
		t.Error("node 3 was not asked")
	}
}

func TestFirstRecord(t *testing.T) {
	w := newHoleWorld(t, lostRange)
	w.mustFill()
	for r, want := range map[[2]int64]int64{{5, 25}: -1, {4, 25}: 4, {5, 26}: 25, {60, 70}: -1} {
		got, found, err := w.c.FirstRecord(t.Context(), w.p, r[0], r[1])
		if err != nil || found != (want >= 0) || found && got != want {
			t.Errorf("in %v: %d, %t, %v", r, got, found, err)
		}
	}
}

// onePartition is a host of the partition of a world.
type onePartition struct {
	ScrubHost
	p ScrubTarget
}

func (h onePartition) Partitions() []ScrubTarget { return []ScrubTarget{h.p} }

// The catalog has no range of an older loss. A peer that returns with the records has them filled in again.
func TestHoleThatAPeerDoesNotHave(t *testing.T) {
	w := newHoleWorld(t, lostRange)
	w.mustFill()
	s := w.scrubAll(ScrubConfig{Interval: time.Millisecond})
	s.host, w.peers.logs[2] = onePartition{p: w.p}, w.local
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	rounds := 0
	w.peers.wait = func() {
		rounds++
		switch {
		case len(w.p.findings) > 0, rounds > 10:
			cancel()
		case rounds == 5:
			w.peer(3)
		}
	}
	s.RunGaps(ctx, w.c)
	if len(w.p.findings) == 0 || !strings.HasPrefix(w.p.findings[0], "outdated: offset 5: ") || !strings.Contains(w.p.findings[0], "node 3") {
		t.Errorf("findings %q", w.p.findings)
	}
}

// An adopted log may have the fillers of an earlier cluster's losses, of which nothing is known.
func TestLogStartStaysBelowRecordsBetweenFillers(t *testing.T) {
	w := newHoleWorld(t, fsm.Loss{From: 0, To: 10}, fsm.Loss{From: 13, To: 59})
	w.mustFill()
	if start, err := w.c.RestoreLogStart(t.Context(), adoptedLog{w.p, 60}, 0, 0, 60); err != nil || start != 10 {
		t.Errorf("log start %d, %v, want 10", start, err)
	}
}

func TestScrubLeavesAdoptedFillersAlone(t *testing.T) {
	for end, want := range map[int64]string{41: "", 40: "offset 40: there is no record"} {
		w := newHoleWorld(t, lostRange, otherGap)
		w.mustFill()
		r, got := newReading(0, 0, w.want()), ""
		for _, b := range w.local.batches {
			if f := r.checkBatch(w.p.TP(), b, w.want(), 60, adoptedLog{w.p, end}.Gaps()); f != nil {
				got = f.reason()
				break
			}
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("adopted up to %d: finding %q", end, got)
		}
	}
}

// adoptedLog is a partition that was adopted up to an offset, as one without gaps.
type adoptedLog struct {
	Partition
	end int64
}

func (adoptedLog) Compacted() bool { return false }
func (p adoptedLog) Gaps() Gaps    { return Gaps{AdoptedEnd: p.end} }
