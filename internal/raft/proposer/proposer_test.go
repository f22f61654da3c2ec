package proposer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// With nothing in flight a proposal is sent at once. Otherwise proposals are collected until
// the entry in flight has its outcome.
func TestProposerSendsAtOnceThenCollects(t *testing.T) {
	r := newRig(t, 1000, 4)
	r.propose("a", 10)
	first := r.entry()
	wantNames(t, first, "a")
	r.propose("b", 10)
	r.propose("c", 10)
	r.none("one is in flight and little waits")
	first.commit()
	second := r.entry()
	wantNames(t, second, "b", "c")
	second.commit()
	for _, n := range []string{"a", "b", "c"} {
		if err := r.delivered(n); err != nil {
			t.Errorf("%s: %v", n, err)
		}
	}
}

// Full entries are sent beside others in flight, up to the limit. An entry exceeds its size
// only for a single command.
func TestProposerFillsThePipeline(t *testing.T) {
	r := newRig(t, 1000, 3)
	r.propose("a", 10)
	a := r.entry()
	r.propose("b", 600)
	r.none("less than an entry waits")
	r.propose("c", 600) // together too much for one entry
	wantNames(t, r.entry(), "b")
	r.none("c alone is not a full entry")
	r.propose("huge", 5000)
	wantNames(t, r.entry(), "c")
	r.propose("d", 5000)
	r.none("three are in flight")
	a.commit()
	wantNames(t, r.entry(), "huge")
	r.none("three are in flight")
}

// With large entries fewer are in flight than MaxInFlight.
func TestProposerBoundsBytesInFlight(t *testing.T) {
	r := newRig(t, 1000, 8)
	for range 10 {
		r.propose("large", 3000)
	}
	first := r.entry()
	r.entry()
	r.entry()
	r.none("as many bytes as in eight full entries are in flight")
	first.commit()
	r.entry()
	r.none("as before")
}

// Commands of one caller keep their order, whatever their sizes.
func TestProposerKeepsOrder(t *testing.T) {
	r := newRig(t, 1000, 8)
	const n = 500
	for i := range n {
		r.propose(fmt.Sprint(i), i*37%700)
	}
	next := 0
	for next < n {
		f := r.entry()
		for _, name := range names(f) {
			if name != fmt.Sprint(next) {
				t.Fatalf("command %s came when %d was due", name, next)
			}
			next++
		}
		f.commit()
	}
	for i := range n {
		if err := r.delivered(fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
}

// At shutdown every proposal gets its outcome once: with an unknown outcome if it was sent, else
// with ErrStopped.
func TestProposerAnswersAllAtShutdown(t *testing.T) {
	r := newRig(t, 100, 2)
	r.propose("flying", 10)
	r.entry()
	r.propose("waiting", 10)
	r.none("one is in flight")
	r.stop()
	r.propose("late", 10)
	if err := r.delivered("flying"); !errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("in flight: %v", err)
	}
	for _, name := range []string{"waiting", "late"} {
		if err := r.delivered(name); !errors.Is(err, ErrStopped) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A proposal may be repeated only if Raft certainly did not append it.
func TestProposalErrors(t *testing.T) {
	for _, tc := range []struct{ raft, want error }{
		{raft.ErrNotLeader, ErrNotLeader},
		{raft.ErrEnqueueTimeout, ErrNotLeader},
		{raft.ErrLeadershipTransferInProgress, ErrNotLeader},
		{raft.ErrLeadershipLost, ErrUnknownOutcome},
		{raft.ErrRaftShutdown, ErrUnknownOutcome},
		{errors.New("write failed"), ErrUnknownOutcome},
	} {
		r := newRig(t, 100, 2)
		r.propose("a", 1)
		r.entry().fail(tc.raft)
		if err := r.delivered("a"); !errors.Is(err, tc.want) || errors.Is(err, ErrNotLeader) != errors.Is(tc.want, ErrNotLeader) {
			t.Errorf("%v became %v, want %v", tc.raft, err, tc.want)
		}
	}
}

// An advance of the replicated clock is capped, never negative, and rounding loses no time.
func TestProposerClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		r := newRig(t, 100, 1)
		var sum time.Duration
		for range 20 {
			r.propose("x", 1)
			f := r.entry()
			sum += time.Duration(f.elapsed) * time.Millisecond
			if passed := time.Since(start); sum != passed.Truncate(time.Millisecond) {
				t.Fatalf("the entries say %s, the clock %s", sum, passed)
			}
			f.commit()
			<-time.After(1500 * time.Microsecond) // entries count whole milliseconds
		}
	})

	cfg := testConfig(100, 1, func(data []byte) (raft.ApplyFuture, uint64) {
		elapsed, _, err := fsm.DecodeEntry(data)
		if err != nil || elapsed != fsm.MaxElapsedMs {
			t.Errorf("an hour became %d ms, %v", elapsed, err)
		}
		f := &fakeFuture{done: make(chan struct{})}
		f.fail(raft.ErrNotLeader)
		return f, 7
	})
	cfg.LeadingSince = func() (time.Time, bool) { return time.Now().Add(-time.Hour), true }
	b := New(cfg)
	b.send(context.Background(), nil)
	b.wg.Wait()
}

// While the log is over its limit, records wait in their order. Control commands do not wait.
func TestRecordsWaitForRoomInTheLog(t *testing.T) {
	var mu sync.Mutex
	full, room := true, make(chan struct{})
	r := newRigWithLog(t, 1000, 4, func() (bool, <-chan struct{}, <-chan struct{}) {
		mu.Lock()
		defer mu.Unlock()
		return full, room, nil
	})
	r.proposeKind(fsm.KindAppend, "a", 10)
	r.proposeKind(fsm.KindAppend, "b", 10)
	r.none("the log is full")
	r.propose("open", 10)
	open := r.entry()
	wantNames(t, open, "open")
	open.commit()
	if err := r.delivered("open"); err != nil {
		t.Error(err)
	}
	r.none("the log is still full")
	mu.Lock()
	full = false
	close(room)
	room = make(chan struct{})
	mu.Unlock()
	first := r.entry()
	wantNames(t, first, "a", "b")
	first.commit()
	for _, n := range []string{"a", "b"} {
		if err := r.delivered(n); err != nil {
			t.Errorf("%s: %v", n, err)
		}
	}
}

// The leader lost leadership after an entry was in its log. The proposer gets the entry's
// outcome, and ErrUnknownOutcome if that is not known in time.
func TestOutcomeAfterLostLeadership(t *testing.T) {
	ok := func(r *rig, f *fakeFuture, index, term uint64) {
		f.commitResults()
		r.b.cfg.Outcomes.NoteApplied(index, term, f.results.([]fsm.Result))
	}
	for _, tc := range []struct {
		name string
		then func(r *rig, f *fakeFuture)
		want error
	}{
		{"the same term", func(r *rig, f *fakeFuture) { ok(r, f, 9, 7) }, nil},
		{"another term", func(r *rig, f *fakeFuture) { ok(r, f, 9, 8) }, ErrNotLeader},
		{"a later entry", func(r *rig, f *fakeFuture) { ok(r, f, 10, 8) }, ErrNotLeader},
		{"a snapshot", func(r *rig, f *fakeFuture) { r.b.cfg.Outcomes.NoteRestored(12) }, ErrUnknownOutcome},
		{"an earlier entry", func(r *rig, f *fakeFuture) { ok(r, f, 8, 7); r.stop() }, ErrUnknownOutcome},
	} {
		for _, before := range []bool{true, false} {
			r := newRig(t, 100, 2)
			r.patience = testWait
			r.propose("a", 1)
			f := r.entry()
			f.index = 9
			if before {
				tc.then(r, f)
			}
			f.fail(raft.ErrLeadershipLost)
			if !before {
				tc.then(r, f)
			}
			if err := r.delivered("a"); !errors.Is(err, tc.want) || (tc.want == nil) != (err == nil) {
				t.Errorf("%s, before %v: %v, want %v", tc.name, before, err, tc.want)
			}
			r.stop()
			if n := len(r.b.cfg.Outcomes.waiting); n != 0 {
				t.Errorf("%s: %d wait for ever", tc.name, n)
			}
		}
	}
}
