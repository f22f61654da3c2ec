package raftnode

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
)

// fakeFuture is an entry that the test answers.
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

// commit answers with one result per command, which has the length of its body.
func (f *fakeFuture) commit() {
	f.commitResults()
	close(f.done)
}

func (f *fakeFuture) fail(err error) { f.err = err; close(f.done) }

// batcherRig runs a batcher over futures that the test answers.
type batcherRig struct {
	t       *testing.T
	b       *batcher
	entries chan *fakeFuture
	cancel  context.CancelFunc
	ended   chan struct{}

	mu      sync.Mutex
	answers map[string][]error
	order   []string

	patience time.Duration
}

func newBatcherRig(t *testing.T, entryBytes, inFlight int) *batcherRig {
	t.Helper()
	return newHeldBatcherRig(t, entryBytes, inFlight, nil)
}

func newHeldBatcherRig(t *testing.T, entryBytes, inFlight int, hold func() (bool, <-chan struct{}, <-chan struct{})) *batcherRig {
	t.Helper()
	r := &batcherRig{t: t, entries: make(chan *fakeFuture, 1000), ended: make(chan struct{}), answers: make(map[string][]error)}
	r.b = newBatcher(entryBytes, inFlight, func(data []byte) (raft.ApplyFuture, uint64) {
		elapsed, cmds, err := fsm.DecodeEntry(data)
		if err != nil {
			t.Errorf("the entry does not parse: %v", err)
		}
		f := &fakeFuture{cmds: cmds, elapsed: elapsed, done: make(chan struct{})}
		r.entries <- f
		return f, 7
	})
	leads := &Leadership{Since: time.Now()}
	r.b.leadership = func() *Leadership { return leads }
	if hold != nil {
		r.b.recordsHeld = hold
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go func() {
		defer close(r.ended)
		r.b.run(ctx)
	}()
	t.Cleanup(r.stop)
	return r
}

func (r *batcherRig) stop() {
	r.cancel()
	select {
	case <-r.ended:
	case <-time.After(testWait):
		r.t.Error("the batcher does not end")
	}
}

// propose queues a command whose body is name padded to size.
func (r *batcherRig) propose(name string, size int) { r.proposeKind(fsm.KindOpen, name, size) }

func (r *batcherRig) proposeKind(kind fsm.Kind, name string, size int) {
	body := append([]byte(name+"|"), bytes.Repeat([]byte{'.'}, size)...)
	r.b.propose(fsm.TP{}, fsm.Command{Kind: kind, Body: body}, r.patience, func(res fsm.Result, err error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if err == nil && res.BaseOffset != int64(len(body)) {
			err = fmt.Errorf("got the result of another command: %d", res.BaseOffset)
		}
		r.answers[name] = append(r.answers[name], err)
		r.order = append(r.order, name)
	})
}

func (r *batcherRig) entry() *fakeFuture {
	r.t.Helper()
	select {
	case f := <-r.entries:
		return f
	case <-time.After(testWait):
		r.t.Fatal("no entry was sent")
		return nil
	}
}

// none checks that nothing is sent. sync waits until the batcher has seen all proposals.
func (r *batcherRig) none(why string) {
	r.t.Helper()
	// After two wake-ups through a channel of capacity 1 the loop has seen everything that was
	// queued before the first.
	for range 2 {
		select {
		case r.b.wake <- struct{}{}:
		case <-time.After(testWait):
			r.t.Fatal("the batcher does not listen")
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

func (r *batcherRig) answered(name string) error {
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
