package server

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// A batch that was under way when this node was cut off has no outcome until the cut ends. Its
// producer would wait for its request timeout, and so would all later answers on the connection.
// A closed connection says the same as that timeout, earlier: the outcome is unknown.

// releaseProducers closes the connections that wait for such a batch, until the server ends.
func (s *Server) releaseProducers() {
	wait := s.cfg.Limits.CutOffWait
	var since time.Time // of the cut; zero if there is none
	for {
		v, changed := s.cluster.Changed()
		if v.Contact != proxy.CutOff {
			since = time.Time{}
			select {
			case <-changed:
				continue
			case <-s.stopCtx.Done():
				return
			}
		}
		if since.IsZero() {
			since = time.Now()
		}
		// A process that was suspended hears nobody for a moment, and has old requests.
		if time.Since(since) >= wait/2 {
			s.abandonProduces(wait)
		}
		if !watch.Pause(s.stopCtx, wait/10) {
			return
		}
	}
}

func (s *Server) abandonProduces(olderThan time.Duration) {
	for _, c := range s.snapshot() {
		if w := c.awaited.Load(); w != nil && w.key == int16(kmsg.Produce) && time.Since(w.since) >= olderThan {
			w.abandon(client.ErrOutOfTouch)
		}
	}
}
