package broker

import (
	"testing"
	"time"

	"lockstep/internal/testkit/brokertest"
)

func lingeringBatch(partition, seq int32, valueBytes int) Append {
	a := appendOf(brokertest.Topic, partition, makeBatch(seq, 1, valueBytes))
	a.MayWait = true
	return a
}

// Two lingering batches wait. Each cause sends them in one request.
func TestLingeringBatchesShareARequest(t *testing.T) {
	for name, tc := range map[string]struct {
		cause      func(s *Session, done func(Result))
		partitions int
	}{
		"an awaited batch": {func(s *Session, done func(Result)) {
			s.Append(appendOf(brokertest.Topic, 2, makeBatch(0, 1, 10)), done)
		}, 3},
		"one behind them": {func(s *Session, done func(Result)) {
			s.Append(appendOf(brokertest.Topic, 0, makeBatch(1, 1, 10)), done)
		}, 2},
		"hurry":      {func(s *Session, _ func(Result)) { s.Hurry() }, 2},
		"many bytes": {func(s *Session, done func(Result)) { s.Append(lingeringBatch(2, 0, maxLingerBytes), done) }, 3},
		"many lingering batches": {func(s *Session, done func(Result)) {
			for seq := range int32(maxLingering - 2) {
				s.Append(lingeringBatch(2, seq, 10), done)
			}
		}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			_, addr := brokertest.New(t)
			r := brokertest.NewRelay(t, addr)
			s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr(), Linger: time.Hour}))
			c := newCollector()
			s.Append(lingeringBatch(0, 0, 10), c.done(0))
			s.Append(lingeringBatch(1, 0, 10), c.done(1))
			if req, wait := s.take(false); req != nil || wait == 0 {
				t.Fatal("the lingering batches do not wait")
			}
			tc.cause(s, func(Result) {})
			if got := nextProduce(t, r); len(got) != tc.partitions {
				t.Errorf("the request has %v, want %d partitions", got, tc.partitions)
			}
			for range 2 {
				if got := c.next(t); got.Err != nil || got.Code != 0 || got.BaseOffset != 0 {
					t.Errorf("result %+v", got)
				}
			}
		})
	}
}

// Without another request, lingering batches go by themselves, in their order.
func TestLingeringBatchesDoNotWaitForEver(t *testing.T) {
	_, addr := brokertest.New(t)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: addr, KeepAlive: time.Hour}))
	c := newCollector()
	for round := range 2 {
		for i := 3 * round; i < 3*round+3; i++ {
			s.Append(lingeringBatch(0, int32(i), 10), c.done(i))
		}
		for range 3 {
			if got := c.next(t); got.Err != nil || got.BaseOffset != int64(got.tag) {
				t.Errorf("result %+v", got)
			}
		}
	}
	if req, wait := s.take(false); req != nil || wait != 0 {
		t.Errorf("an idle session wants to be woken after %v", wait)
	}
}

// If no request has come by for long, a lingering batch does not begin to wait for one.
func TestLingeringBatchOfAQuietSession(t *testing.T) {
	_, addr := brokertest.New(t)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: addr, Linger: time.Hour}))
	s.mu.Lock()
	s.lastRequest = s.lastRequest.Add(-time.Hour)
	s.mu.Unlock()
	c := newCollector()
	s.Append(lingeringBatch(0, 0, 10), c.done(0))
	if got := c.next(t); got.Err != nil {
		t.Fatal(got.Err)
	}
	s.Append(lingeringBatch(0, 1, 10), c.done(1))
	if req, wait := s.take(false); req != nil || wait == 0 {
		t.Error("the next lingering batch does not wait")
	}
}
