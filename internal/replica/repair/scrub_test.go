package repair

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// newScrubWorld has a broker that holds a whole log of several reads, and its scrubber.
func newScrubWorld(t *testing.T) (*copyWorld, *Scrubber, *scrubbedLog) {
	w := newCopyWorld(t, false)
	for range 24 {
		w.commit(1, 100<<10)
	}
	w.local.become(w.full, w.full.end)
	s := NewScrubber(nil, ScrubConfig{Broker: w.local}, hclog.NewNullLogger())
	return w, s, s.logOf(w.p)
}

// If retention deletes what the scrub is about to read, the scrub begins again at the log start.
func TestScrubWhileRetentionPasses(t *testing.T) {
	w, s, sl := newScrubWorld(t)
	if more, err := s.step(t.Context(), sl, 1); err != nil || !more || sl.read.Offset == 0 || sl.read.Offset > 20 {
		t.Fatalf("more %t, %v, %+v", more, err, sl.read)
	}
	if _, err := w.local.DeleteRecords(t.Context(), "", 0, 22); err != nil {
		t.Fatal(err)
	}
	for range 2 * unreadable {
		if _, err := s.step(t.Context(), sl, 1); err != nil || sl.suspicion != nil {
			t.Fatalf("%v, %+v", err, sl.suspicion)
		}
	}
	if to, _ := s.Proved(w.p); to != 24 || len(w.p.findings) > 0 {
		t.Errorf("proved up to %d, findings %v", to, w.p.findings)
	}
}

// forgetStart deletes a broker's records below an offset, but leaves its log start offset at 0, as a
// restart of Chronik does.
func forgetStart(t *testing.T, p *partLog, offset int64) {
	if _, err := p.DeleteRecords(t.Context(), "", 0, offset); err != nil {
		t.Fatal(err)
	}
	p.start = 0
}

// What lies below the committed log start may be missing, whatever log start the broker reports. A node
// that replays its Raft log may not have read that entry yet.
func TestScrubOfABrokerThatForgotItsLogStart(t *testing.T) {
	for committed, wantFindings := range map[int64]bool{0: true, 9: true, 10: false, 15: false} {
		w, s, sl := newScrubWorld(t)
		scrub := func() {
			for range 2 * unreadable {
				_, _ = s.step(t.Context(), sl, scrubBytes) // the findings tell
			}
		}
		forgetStart(t, w.local, 10)
		w.p.replaying = true
		scrub()
		if len(w.p.findings) > 0 {
			t.Fatalf("while the node replays its log: %v", w.p.findings)
		}
		w.want().LogStart, w.p.replaying = committed, false
		scrub()
		if to, _ := s.Proved(w.p); len(w.p.findings) > 0 != wantFindings || to == 24 == wantFindings {
			t.Errorf("the committed log starts at %d: proved up to %d, findings %v", committed, to, w.p.findings)
		}
	}
}

// A fault quarantines the partition only after it was read twice.
func TestScrubConfirmsAFinding(t *testing.T) {
	w, s, sl := newScrubWorld(t)
	forge(w.local, 3)
	for len(w.p.findings) == 0 && sl.timesFound < confirmations {
		_, _ = s.step(t.Context(), sl, 1) // it ends with an error once the partition is quarantined
		if len(w.p.findings) > 0 && sl.timesFound < confirmations {
			t.Fatalf("quarantined after %d reads", sl.timesFound)
		}
	}
	if len(w.p.findings) != 1 || !strings.HasPrefix(w.p.findings[0], string(CauseDivergent)) {
		t.Errorf("findings %v", w.p.findings)
	}
}

// slowHost has no partitions, and each of its rounds takes a given time.
type slowHost struct {
	ScrubHost
	takes  func(round int) time.Duration
	rounds int
}

func (h *slowHost) Partitions() []ScrubTarget { return nil }

func (h *slowHost) ForgetDeletedTopics() {
	<-time.After(h.takes(h.rounds)) // in simulated time
	h.rounds++
}

// A broker that hangs once must not stop the scrub for long. Very many logs make every round
// slow, and then the scrub rests.
func TestScrubRestsOnlyIfRoundsStaySlow(t *testing.T) {
	roundsInTenMinutes := func(takes func(round int) time.Duration) int {
		host := &slowHost{takes: takes}
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			NewScrubber(host, ScrubConfig{Interval: time.Hour}, hclog.NewNullLogger()).Run(ctx)
		})
		return host.rounds
	}
	hangsOnce := func(round int) time.Duration { return map[int]time.Duration{2: 30 * time.Second}[round] }
	if n := roundsInTenMinutes(hangsOnce); n < 50 {
		t.Errorf("%d rounds if one takes 30 s, want one every 10 s", n)
	}
	if n := roundsInTenMinutes(func(int) time.Duration { return 4 * time.Second }); n > 5 {
		t.Errorf("%d rounds if each takes 4 s, want one every 200 s", n)
	}
}
