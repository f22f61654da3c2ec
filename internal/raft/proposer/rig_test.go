package proposer

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// testWait only ends a test that hangs.
const testWait = 30 * time.Second

// testConfig is of a leader whose log has room.
func testConfig(entryBytes, inFlight int, apply func([]byte) (raft.ApplyFuture, uint64)) Config {
	since := time.Now()
	return Config{EntryBytes: entryBytes, MaxInFlight: inFlight, Apply: apply, Outcomes: new(Outcomes),
		LeadingSince: func() (time.Time, bool) { return since, true },
		LogFull:      func() (bool, <-chan struct{}, <-chan struct{}) { return false, nil, nil },
		ObserveWait:  func(time.Duration) {}, Logger: hclog.NewNullLogger()}
}

// fakeFuture is an entry that the test completes.
type fakeFuture struct {
	cmds    []fsm.Command
	elapsed uint32
	err     error
	results any
	done    chan struct{}
	index   uint64
}

func (f *fakeFuture) Error() error  { <-f.done; return f.err }
func (f *fakeFuture) Response() any { return f.results }
func (f *fakeFuture) Index() uint64 { return f.index }

func (f *fakeFuture) commitResults() {
	rs := make([]fsm.Result, len(f.cmds))
	for i, c := range f.cmds {
		rs[i].BaseOffset = int64(len(c.Body))
	}
	f.results = rs
}

// commit completes it with one result per command, which has the length of its body.
func (f *fakeFuture) commit() {
	f.commitResults()
	close(f.done)
}

func (f *fakeFuture) fail(err error) { f.err = err; close(f.done) }

// rig runs a proposer over futures that the test completes.
type rig struct {
	t       *testing.T
	b       *Proposer
	entries chan *fakeFuture
	cancel  context.CancelFunc
	ended   chan struct{}

	mu      sync.Mutex
	answers map[string][]error
	order   []string

	patience time.Duration
}

func newRig(t *testing.T, entryBytes, inFlight int) *rig {
	t.Helper()
	return newRigWithLog(t, entryBytes, inFlight, nil)
}

func newRigWithLog(t *testing.T, entryBytes, inFlight int, logFull func() (bool, <-chan struct{}, <-chan struct{})) *rig {
	t.Helper()
	r := &rig{t: t, entries: make(chan *fakeFuture, 1000), ended: make(chan struct{}), answers: make(map[string][]error)}
	cfg := testConfig(entryBytes, inFlight, func(data []byte) (raft.ApplyFuture, uint64) {
		elapsed, cmds, err := fsm.DecodeEntry(data)
		if err != nil {
			t.Errorf("the entry does not parse: %v", err)
		}
		f := &fakeFuture{cmds: cmds, elapsed: elapsed, done: make(chan struct{})}
		r.entries <- f
		return f, 7
	})
	if logFull != nil {
		cfg.LogFull = logFull
	}
	r.b = New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go func() {
		defer close(r.ended)
		r.b.Run(ctx)
	}()
	t.Cleanup(r.stop)
	return r
}

func (r *rig) stop() {
	r.cancel()
	select {
	case <-r.ended:
	case <-time.After(testWait):
		r.t.Error("the proposer does not end")
	}
}

// propose queues a command whose body is name padded to size.
func (r *rig) propose(name string, size int) { r.proposeKind(fsm.KindOpen, name, size) }

func (r *rig) proposeKind(kind fsm.Kind, name string, size int) {
	body := append([]byte(name+"|"), bytes.Repeat([]byte{'.'}, size)...)
	r.b.Propose(fsm.TP{}, fsm.Command{Kind: kind, Body: body}, r.patience, func(res fsm.Result, err error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if err == nil && res.BaseOffset != int64(len(body)) {
			err = fmt.Errorf("got the result of another command: %d", res.BaseOffset)
		}
		r.answers[name] = append(r.answers[name], err)
		r.order = append(r.order, name)
	})
}

func (r *rig) entry() *fakeFuture {
	r.t.Helper()
	select {
	case f := <-r.entries:
		return f
	case <-time.After(testWait):
		r.t.Fatal("no entry was sent")
		return nil
	}
}

// none checks that nothing is sent. sync waits until the proposer has seen all proposals.
func (r *rig) none(why string) {
	r.t.Helper()
	// After two wake-ups through a channel of capacity 1 the loop has seen everything that was
	// queued before the first.
	for range 2 {
		select {
		case r.b.wake <- struct{}{}:
		case <-time.After(testWait):
			r.t.Fatal("the proposer does not listen")
		}
	}
	select {
	case f := <-r.entries:
		r.t.Fatalf("%s: an entry with %v was sent", why, names(f))
	default:
	}
}

func names(f *fakeFuture) (out []string) {
	for _, c := range f.cmds {
		name, _, _ := bytes.Cut(c.Body, []byte("|"))
		out = append(out, string(name))
	}
	return out
}

func (r *rig) delivered(name string) error {
	r.t.Helper()
	deadline := time.After(testWait)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		r.mu.Lock()
		got := r.answers[name]
		r.mu.Unlock()
		if len(got) > 1 {
			r.t.Fatalf("%s was answered %d times", name, len(got))
		}
		if len(got) == 1 {
			return got[0]
		}
		select {
		case <-tick.C:
		case <-deadline:
			r.t.Fatalf("%s was never answered", name)
		}
	}
}

func wantNames(t *testing.T, f *fakeFuture, want ...string) {
	t.Helper()
	if got := fmt.Sprint(names(f)); got != fmt.Sprint(want) {
		t.Fatalf("the entry holds %s, want %v", got, want)
	}
}
