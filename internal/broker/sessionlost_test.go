package broker

import (
	"errors"
	"net"
	"testing"
	"time"

	"lockstep/internal/testkit/brokertest"
)

// If the connection is lost, the outcome of written batches is unknown, and queued ones
// were not sent. Every callback is called once, in order, before Done.
func TestAppendConnectionLost(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	a := newAppender(t, Config{BootstrapServer: r.Addr(), MaxInFlightRequests: 2})
	s := mustSession(t, a)
	r.Hold()
	c := newCollector()
	for i := range 6 {
		s.Append(appendOf(brokertest.Topic, 0, makeBatch(int32(i), 1, 10)), c.done(i))
	}
	nextProduce(t, r)
	nextProduce(t, r)
	r.Cut()
	select {
	case <-s.Done():
	case <-time.After(brokertest.Wait):
		t.Fatal("session not done after its connection was cut")
	}
	if len(c.ch) != 6 {
		t.Fatalf("%d callbacks before Done, want 6", len(c.ch))
	}
	for i := range 6 {
		want := ErrConnLost
		if i >= 2 {
			want = ErrNotSent
		}
		if got := c.next(t); got.tag != i || !errors.Is(got.Err, want) {
			t.Fatalf("result %d: %+v, want %v", i, got, want)
		}
	}
	if s.cause == nil {
		t.Fatal("lost session without a cause")
	}
	for i := range 3 {
		s.Append(appendOf(brokertest.Topic, 0, nil), c.done(100+i))
	}
	for i := range 3 {
		if got := c.next(t); got.tag != 100+i || !errors.Is(got.Err, ErrNotSent) {
			t.Fatalf("append to a lost session: %+v", got)
		}
	}
	r.Release()
	if next := mustSession(t, a); next == s {
		t.Fatal("the lost session was handed out again")
	} else if got := mustAppend(t, next, 3, makeBatch(0, 1, 10)); got.Err != nil || got.Code != 0 {
		t.Fatalf("append append over the next session: %+v", got)
	}
}

// idleSession returns a session over a pipe whose goroutines do not run.
func idleSession(t *testing.T) *Session {
	t.Helper()
	ours, theirs := net.Pipe()
	t.Cleanup(func() { _ = theirs.Close() })
	cfg := Config{}.WithDefaults()
	s, err := newSession(&cfg, &conn{
		nc:       ours,
		versions: versions{0: {MaxVersion: 9}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// If the connection is lost before a request is written, the result is ErrNotSent and the
// writer does not write it.
func TestAppendLostBeforeWriting(t *testing.T) {
	s := idleSession(t)
	c := newCollector()
	s.Append(appendOf(brokertest.Topic, 0, makeBatch(0, 1, 10)), c.done(0))
	r, _ := s.take(false)
	s.fail(net.ErrClosed)
	s.drain()
	if got := c.next(t); !errors.Is(got.Err, ErrNotSent) || errors.Is(got.Err, ErrConnLost) {
		t.Fatalf("result %+v", got)
	}
	if s.send(r) || r.written {
		t.Fatal("written after the loss was reported")
	}
}

// Batches that are queued between the loss and its report get their callbacks after older
// ones.
func TestAppendDuringLoss(t *testing.T) {
	for range 200 {
		s := idleSession(t)
		c := newCollector()
		s.Append(appendOf(brokertest.Topic, 0, nil), c.done(0))
		s.fail(net.ErrClosed)
		s.Append(appendOf(brokertest.Topic, 0, nil), c.done(1))
		s.drain()
		for i := range 2 {
			if got := c.next(t); got.tag != i || !errors.Is(got.Err, ErrNotSent) {
				t.Fatalf("result %d: %+v", i, got)
			}
		}
	}
}

// Drop ends a hung session at once, and the next one works while the old one still hangs.
func TestDropEndsAHungSession(t *testing.T) {
	_, addr := brokertest.New(t)
	hung, fine := brokertest.NewRelay(t, addr), addr
	cfg := Config{BootstrapServer: hung.Addr(), RequestTimeout: time.Hour}
	a := newAppender(t, cfg)
	s := mustSession(t, a)
	hung.Hold()
	c := newCollector()
	s.Append(appendOf(brokertest.Topic, 0, makeBatch(0, 1, 10)), c.done(0))
	nextProduce(t, hung)
	a.Drop(errors.New("it does not answer"))
	if got := c.next(t); !errors.Is(got.Err, ErrConnLost) {
		t.Fatalf("unanswered append: %+v", got)
	}
	<-s.Done()
	if err := s.cause; !errors.Is(err, ErrUnreachable) {
		t.Errorf("error of the session: %v", err)
	}
	a.cfg.BootstrapServer = fine
	next := mustSession(t, a)
	if next == s {
		t.Fatal("the dropped session was handed out again")
	}
	if r := mustAppend(t, next, 1, makeBatch(0, 1, 10)); r.Err != nil || r.Code != 0 {
		t.Errorf("append over the next session: %+v", r)
	}
	a.Drop(errors.New("again"))
	a.Drop(errors.New("and again"))
}
