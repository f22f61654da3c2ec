package proposer

import (
	"errors"
	"sync/atomic"
	"testing"

	"lockstep/fsm"
)

// A leader that accepts no records does not keep the batches of clients that gave up.
func TestWithdrawnProposalsAreDropped(t *testing.T) {
	t.Parallel()
	full := new(atomic.Bool)
	full.Store(true)
	room := make(chan struct{})
	r := newRigWithLog(t, 1000, 2, func() (bool, <-chan struct{}, <-chan struct{}) { return full.Load(), room, nil })
	answers := make(chan error, 100)
	propose := func(body string) (withdraw func()) {
		return r.b.Propose(fsm.TP{}, fsm.Command{Kind: fsm.KindAppend, Body: []byte(body)}, testWait, func(_ fsm.Result, err error) { answers <- err })
	}
	keep := propose("kept")
	var withdraw []func()
	for range 50 {
		withdraw = append(withdraw, propose("nobody waits for this"))
	}
	for _, f := range withdraw {
		f()
		f() // a second call does nothing
	}
	for range withdraw {
		if err := <-answers; !errors.Is(err, ErrNotLeader) {
			t.Fatalf("answered %v, want ErrNotLeader: it was surely not appended", err)
		}
	}
	r.b.mu.Lock()
	places, bytes := len(r.b.queue.small.items), r.b.queue.bytes()
	r.b.mu.Unlock()
	if want := (fsm.Command{Kind: fsm.KindAppend, Body: []byte("kept")}).Size(); bytes != want || places > 3 {
		t.Errorf("%d places and %d bytes are queued, want %d bytes", places, bytes, want)
	}

	// there is room: the remaining batch is sent, and can no longer be withdrawn
	full.Store(false)
	close(room)
	f := r.entry()
	keep()
	if len(f.cmds) != 1 || string(f.cmds[0].Body) != "kept" {
		t.Errorf("the entry has %d commands", len(f.cmds))
	}
	select {
	case err := <-answers:
		t.Errorf("what is in flight was answered: %v", err)
	default:
	}
}
