package pipeline

import (
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const (
	term       = 7
	maxEntries = 4
)

// follower is the other end of a pipeline. It responds while it is not stalled.
type follower struct {
	*Pipeline
	t      *testing.T
	closed chan struct{}
	once   sync.Once
	stall  chan struct{} // full while it is stalled
	asked  uint64        // the last entry that Raft has asked for
	known  uint64        // the last entry that Raft was told it has

	mu       sync.Mutex
	requests []raft.AppendEntriesRequest
	refuses  bool
}

// end is a follower as a Stream.
type end struct{ f *follower }

func (e end) Send(req *raft.AppendEntriesRequest) error {
	e.f.mu.Lock()
	defer e.f.mu.Unlock()
	e.f.requests = append(e.f.requests, *req)
	return nil
}

func (e end) Receive(_ *raft.AppendEntriesRequest, _ time.Time, resp *raft.AppendEntriesResponse) error {
	select {
	case e.f.stall <- struct{}{}:
		<-e.f.stall
	case <-e.f.closed:
		return io.EOF
	}
	e.f.mu.Lock()
	defer e.f.mu.Unlock()
	resp.Term, resp.Success = term, !e.f.refuses
	return nil
}

func (e end) Close() error {
	e.f.once.Do(func() { close(e.f.closed) })
	return nil
}

// followers opens pipelines to nodes 2 and up, which have the log up to entry 1.
func followers(t *testing.T, n int) (*Leader, []*follower) {
	l := NewLeader(Config{MaxEntries: maxEntries})
	var all []*follower
	for i := range int32(n) {
		f := &follower{t: t, closed: make(chan struct{}), stall: make(chan struct{}, 1), asked: 1}
		f.Pipeline = l.Open(2+i, end{f})
		t.Cleanup(func() { _ = f.Close() })
		f.ask(1, 1)
		f.got()
		f.reportedUpTo()
		all = append(all, f)
	}
	return l, all
}

func entries(from, to uint64) (all []*raft.Log) {
	for i := from; i <= to; i++ {
		all = append(all, &raft.Log{Index: i, Term: term, Data: []byte("x")})
	}
	return all
}

func (f *follower) request(to, commit uint64) *raft.AppendEntriesRequest {
	req := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: f.asked, PrevLogTerm: term, Entries: entries(f.asked+1, to), LeaderCommitIndex: commit}
	f.asked = to
	return req
}

// ask is Raft's request for the entries up to an index.
func (f *follower) ask(to, commit uint64) {
	f.t.Helper()
	if _, err := f.AppendEntries(f.request(to, commit), new(raft.AppendEntriesResponse)); err != nil {
		f.t.Fatal(err)
	}
}

// got returns the requests since the last call.
func (f *follower) got() []raft.AppendEntriesRequest {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	got := f.requests
	f.requests = nil
	return got
}

// reportedUpTo returns the entry up to which Raft would count the follower.
func (f *follower) reportedUpTo() uint64 {
	synctest.Wait()
	for len(f.Consumer()) > 0 {
		if a := <-f.Consumer(); a.Response().Success {
			f.known = lastIndex(a.Request())
		}
	}
	return f.known
}

// write is what a leader does with an entry.
func write(l *Leader, all []*follower, index uint64) {
	l.SendAhead(entries(index, index), index-1)
	for _, f := range all {
		f.ask(index, index-1)
	}
}

func TestEntriesAreSentWhileTheLeaderWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 1)
		f := all[0]
		l.SendAhead(entries(2, 3), 1)
		if got := f.got(); len(got) != 1 || got[0].PrevLogEntry != 1 || len(got[0].Entries) != 2 || f.reportedUpTo() != 1 {
			t.Fatalf("before the leader's fsync the follower got %+v, and counts up to %d", got, f.known)
		}
		f.ask(3, 1)
		if len(f.got()) != 0 || f.reportedUpTo() != 3 {
			t.Errorf("after it, the entries are sent again, or count only up to %d", f.known)
		}
		f.stall <- struct{}{}
		write(l, all, 4)
		if f.reportedUpTo() != 3 {
			t.Error("an entry counts that the follower has not stored")
		}
		<-f.stall
		if f.reportedUpTo() != 4 {
			t.Error("the follower's answer is lost")
		}
		f.got()
		l.SendAhead([]*raft.Log{{Index: 5, Term: term + 1}}, 5)
		l.SendAhead(entries(6, 6), 4)
		if len(f.got()) != 0 {
			t.Error("an entry of another term is sent, or one after a gap")
		}
	})
}

// Raft takes a response for a contact, and so renews its lease by it.
func TestOldAnswerIsNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 1)
		f := all[0]
		l.SendAhead(entries(2, 2), 1)
		<-time.After(2 * freshFor)
		f.stall <- struct{}{}
		f.ask(2, 1)
		if f.reportedUpTo() != 1 {
			t.Error("an old answer was reported")
		}
		<-f.stall
		if f.reportedUpTo() != 2 {
			t.Error("the follower was not asked again")
		}
	})
}

// A follower that was late once may be the near one.
func TestEveryFollowerGetsEntriesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 4)
		all[0].stall <- struct{}{}
		write(l, all, 2)
		<-time.After(200 * time.Millisecond)
		<-all[0].stall
		for index := uint64(3); index <= 5; index++ {
			write(l, all, index)
			for _, f := range all {
				if f.reportedUpTo() != index {
					t.Errorf("node %d counts up to %d, without a pause after entry %d", f.node, f.known, index)
				}
			}
		}
	})
}

// The floor of a cluster with a witness counts on this bound, and the memory budget does.
func TestStalledFollowerGetsFewEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 1)
		f := all[0]
		f.stall <- struct{}{}
		for index := uint64(2); index < 100; index++ {
			l.SendAhead(entries(index, index), 1)
		}
		ended := make(chan error)
		go func() {
			var err error
			for err == nil {
				_, err = f.AppendEntries(f.request(f.asked+maxEntries, 1), new(raft.AppendEntriesResponse))
			}
			ended <- err
		}()
		for _, req := range f.got() {
			if len(req.Entries) > maxEntries {
				t.Errorf("a request has %d entries", len(req.Entries))
			}
		}
		if queued := lastIndex(&f.next) - 1; queued > 3*maxEntries {
			t.Errorf("%d entries are sent or queued", queued)
		}
		if _ = f.Close(); !errors.Is(<-ended, raft.ErrPipelineShutdown) {
			t.Error("the sender is not told of the end")
		}
	})
}

func TestCommitIndexIsToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 2)
		f := all[1]
		write(l, all, 2)
		f.got()
		f.ask(2, 2)
		if got := f.got(); len(got) != 1 || got[0].LeaderCommitIndex != 2 {
			t.Errorf("the commit index is missing: %+v", got)
		}
		f.ask(2, 2)
		if len(f.got()) != 0 {
			t.Error("it is told again")
		}
		l.NoteFailure(f.node)
		f.ask(2, 2)
		if len(f.got()) != 1 {
			t.Error("a follower that may have restarted is not told")
		}

		<-time.After(repeatCommitAfter)
		f.ask(2, 2)
		if len(f.got()) != 1 {
			t.Error("a follower that has restarted unnoticed is never told")
		}
	})
}

func TestSendCommitReachesOnlyTheFollowersOfItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 1)
		f := all[0]
		write(l, all, 2)
		f.got()

		// The node has been deposed, and a later leader has committed another entry at this index.
		l.SendCommit(term+1, 2)
		if got := f.got(); len(got) != 0 {
			t.Errorf("the commit index of a later term was sent: %+v", got)
		}

		l.SendCommit(term, 2)
		if got := f.got(); len(got) != 1 || got[0].LeaderCommitIndex != 2 {
			t.Errorf("the commit index is missing: %+v", got)
		}
		l.SendCommit(term, 2)
		if len(f.got()) != 0 {
			t.Error("it is sent again")
		}
	})
}

func TestRefusalEndsThePipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, all := followers(t, 1)
		f := all[0]
		f.refuses = true
		l.SendAhead(entries(2, 2), 1)
		synctest.Wait()
		if _, err := f.AppendEntries(f.request(2, 1), new(raft.AppendEntriesResponse)); !errors.Is(err, raft.ErrPipelineShutdown) || f.reportedUpTo() != 1 {
			t.Errorf("after a refusal: %v, and the follower counts up to %d", err, f.known)
		}
	})
}
