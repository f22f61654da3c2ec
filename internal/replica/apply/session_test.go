package apply

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
)

// faultySession is a Session that may be lost while the real one continues, so that appends in
// flight still execute, like a dead socket's requests.
type faultySession struct {
	b     *local
	inner *broker.Session
	done  chan struct{}

	mu         sync.Mutex
	lost       bool
	out        []*call       // outstanding, in the order of Append
	late       chan struct{} // closed when the newest late append was sent
	delivering sync.Mutex    // locked while responses are passed on
}

type call struct {
	partition int32
	done      func(broker.Result)
	respond   *broker.Result // set when it is due, nil before
}

func (s *faultySession) isLost() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

func (s *faultySession) Done() <-chan struct{} { return s.done }

// watch ends the session when the real one ends.
func (s *faultySession) watch(wg *sync.WaitGroup) {
	defer wg.Done()
	select {
	case <-s.inner.Done():
		s.lose()
	case <-s.done:
	}
}

func (s *faultySession) Append(a broker.Append, done func(broker.Result)) {
	defer s.b.queued.Add(1)
	f := s.b.outcomeOf(a)
	c := &call{partition: a.Partition, done: done}
	s.mu.Lock()
	if s.lost {
		s.mu.Unlock()
		go done(broker.Result{Err: broker.ErrNotSent})
		return
	}
	s.out = append(s.out, c)
	s.mu.Unlock()
	switch f {
	case lostBefore:
		go s.lose()
	case zombie:
		s.b.mu.Lock()
		s.b.zombies = append(s.b.zombies, a)
		s.b.mu.Unlock()
		go s.lose()
	case failed:
		go s.respond(c, broker.Result{BaseOffset: -1})
	case invalid:
		go s.respond(c, broker.Result{BaseOffset: -1, Code: kerr.InvalidRecord.Code})
	case lostAfter:
		s.inner.Append(a, func(broker.Result) { s.lose() })
	case late:
		s.b.mu.Lock()
		release := s.b.release
		s.b.mu.Unlock()
		s.mu.Lock()
		before, now := s.late, make(chan struct{})
		s.late = now
		s.mu.Unlock()
		go func() {
			defer close(now)
			<-release
			if before != nil {
				<-before
			}
			s.inner.Append(a, func(r broker.Result) { s.respond(c, r) })
		}()
	case held:
		s.b.mu.Lock()
		release := s.b.release
		s.b.mu.Unlock()
		s.inner.Append(a, func(r broker.Result) {
			go func() {
				<-release
				s.respond(c, r)
			}()
		})
	default:
		s.inner.Append(a, func(r broker.Result) {
			switch {
			case f == liar:
				r.BaseOffset++
			case f == silent:
				r.BaseOffset = -1
			}
			s.respond(c, r)
		})
	}
}

// respond passes a response on, after those of earlier appends to the same partition. If the
// append was reported as lost, it drops the response.
func (s *faultySession) respond(c *call, r broker.Result) {
	s.delivering.Lock()
	defer s.delivering.Unlock()
	s.mu.Lock()
	c.respond = &r
	blocked := make(map[int32]bool)
	var due, rest []*call
	for _, o := range s.out {
		if o.respond == nil || blocked[o.partition] {
			blocked[o.partition] = true
			rest = append(rest, o)
		} else {
			due = append(due, o)
		}
	}
	s.out = rest
	s.mu.Unlock()
	for _, o := range due {
		o.done(*o.respond)
	}
}

func (s *faultySession) lose() {
	s.mu.Lock()
	if s.lost {
		s.mu.Unlock()
		return
	}
	s.lost = true
	out := s.out
	s.out = nil
	s.mu.Unlock()
	for _, c := range out {
		c.done(broker.Result{Err: broker.ErrConnLost})
	}
	close(s.done)
}

func (s *faultySession) Fences() bool { return s.inner.Fences() }

func (s *faultySession) Hurry() { s.inner.Hurry() }
