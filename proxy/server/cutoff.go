package server

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// If this node loses contact with the majority, a batch in flight has no result until contact returns. Its producer would wait
// for the request timeout, and all later responses on the connection would be blocked. Closing the connection tells the producer
// sooner that the outcome is unknown.

// releaseProducers closes the connections that wait for such a batch, until the server ends.
func (s *Server) releaseProducers() {
	wait := s.cfg.Limits.CutOffWait
	var since time.Time // when the node was cut off; zero if it is not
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
		// A process that was suspended looks cut off for a moment, and its requests look old.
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

// hideFromFranzGo removes a node that is cut off from the brokers that franz-go is shown. franz-go asks a random broker for Metadata
// every 5 s, so each time that it chose this node would prolong its pause. Unlike librdkafka and aiokafka, it returns to its seeds
// when the listed brokers fail, and so finds this node after a recovery.
func (r *request) hideFromFranzGo(v *proxy.View, resp *kmsg.MetadataResponse) *kmsg.MetadataResponse {
	if r.isFrom(client.FranzGo) && slices.ContainsFunc(v.Nodes, func(n proxy.Node) bool { return n.Bypassed }) {
		resp.Brokers = slices.DeleteFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == v.Self })
	}
	return resp
}
