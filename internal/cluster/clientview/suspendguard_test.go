package clientview

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

// fakeClock only moves when a test moves it.
type fakeClock struct{ at atomic.Int64 }

func (c *fakeClock) now() time.Time { return time.Unix(1<<30, c.at.Load()) }

func (c *fakeClock) sleep(d time.Duration) { c.at.Add(int64(d)) }

func newAwake(c *fakeClock) (a *suspendGuard) {
	return &suspendGuard{limit: 200 * time.Millisecond, now: c.now}
}

func wantBelief(t *testing.T, a *suspendGuard, want bool, when string) {
	t.Helper()
	if got := a.leadershipConfirmed(); got != want {
		t.Fatalf("%s: believed is %v", when, got)
	}
}

// After a suspension leadership counts as unconfirmed, before and after the next clock check,
// until every leadership is confirmed and a new view is published.
func TestLeadershipIsUnconfirmedAfterASuspension(t *testing.T) {
	t.Parallel()
	c := new(fakeClock)
	a := newAwake(c)
	a.begin()
	wantBelief(t, a, true, "awake")
	c.sleep(a.limit)
	if slept := a.check(); slept != 0 {
		t.Fatalf("a pause within the limit is taken for a suspension of %v", slept)
	}
	wantBelief(t, a, true, "after a pause within the limit")

	c.sleep(a.limit + 1)
	wantBelief(t, a, false, "before the next look")
	if slept := a.check(); slept != a.limit+1 {
		t.Fatalf("the suspension took %v", slept)
	}
	wantBelief(t, a, false, "after the first look")
	c.sleep(a.limit / 2)
	a.check()
	wantBelief(t, a, false, "after more looks")
	before := a.confirmedCount() // read before the view is built
	a.confirmed.Store(a.suspensions.Load())
	a.notePublished(before)
	wantBelief(t, a, false, "confirmed, with a view from before")
	a.notePublished(a.confirmedCount())
	wantBelief(t, a, true, "confirmed and shown")
}

// A confirmation that was asked for before the last suspension does not count: the responses may
// have waited in a socket.
func TestConfirmationFromBeforeASuspension(t *testing.T) {
	t.Parallel()
	c := new(fakeClock)
	a := newAwake(c)
	a.begin()
	rounds := make(chan chan struct{})
	shown, suspended := make(chan struct{}, 2), make(chan struct{}, 2)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run(ctx, func(ctx context.Context) error {
			response := make(chan struct{})
			rounds <- response
			<-response
			return nil // even if ctx has ended
		}, func(time.Duration) { suspended <- struct{}{} }, func() { shown <- struct{}{} })
	}()
	defer func() { cancel(); <-done }()

	c.sleep(time.Second)
	<-suspended
	first := <-rounds
	c.sleep(time.Second)
	<-suspended
	close(first)
	second := <-rounds
	a.notePublished(a.confirmedCount())
	wantBelief(t, a, false, "with an answer from before the second suspension")
	close(second)
	for late := time.After(30 * time.Second); a.confirmedCount() != 2; { // the first confirmation may have asked for a view, too
		select {
		case <-shown:
		case <-late:
			t.Fatal("the second suspension was never confirmed")
		}
	}
	a.notePublished(a.confirmedCount())
	wantBelief(t, a, true, "with an answer from after it")
}

// If the machine stops together with its monotonic clock, the wall clock shows the gap.
func TestGapSeesTheWallClock(t *testing.T) {
	t.Parallel()
	now := time.Now()
	if got := gap(now, now.Round(0).Add(time.Minute)); got != time.Minute {
		t.Errorf("a gap of %v, want a minute", got)
	}
	if got := gap(now, now.Add(time.Second)); got != time.Second {
		t.Errorf("a gap of %v, want a second", got)
	}
}
