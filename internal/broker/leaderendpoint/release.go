package leaderendpoint

import (
	"context"
	"time"

	"lockstep/internal/broker"
)

// Kafka can elect a replica outside the ISR only if there is no leader. So the endpoint cannot give up single partitions. It
// unregisters, all sessions end, and their partitions are taken back afterwards.

const (
	// nextReleaseWithin is how long the endpoint stays unregistered after a release, so that many share one round of elections.
	nextReleaseWithin = 250 * time.Millisecond
	// renewEvery limits how often one stalled partition interrupts the others.
	renewEvery = 5 * time.Minute
)

// release asks for the broker to lead some topics.
type release struct {
	topics []string
	done   chan error // capacity 1
}

// lead returns when the endpoint must register again, or ctx ends.
func (e *Endpoint) lead(ctx context.Context) {
	e.log.Info("the broker follows its node", "address", e.listener.address)
	e.state.Set(broker.Following{Active: true})
	for {
		select {
		case <-ctx.Done():
		case <-e.left:
			e.state.Set(broker.Following{})
		case <-e.heartbeats.failed:
			e.state.Set(broker.Following{})
		case r := <-e.releases:
			e.serveReleases(ctx, r)
		case <-e.stalled:
			if time.Since(e.renewed) < renewEvery {
				continue
			}
			// After an error of its own, a follower fetches a partition again only in a new leader epoch.
			e.renewed = time.Now()
			e.log.Warn("the broker does not fetch a partition, so the node registers with it again", "next", "the broker's own log has the cause")
			e.serveReleases(ctx, release{done: make(chan error, 1)})
		}
		return
	}
}

func (e *Endpoint) serveReleases(ctx context.Context, r release) {
	e.state.Set(broker.Following{})
	e.stopHeartbeats()
	e.server.refuseSessions(errWithdrawn)
	for {
		r.done <- e.returnTopics(ctx, r.topics)
		select {
		case r = <-e.releases:
		case <-time.After(nextReleaseWithin):
			return
		case <-ctx.Done():
			return
		}
	}
}

func (e *Endpoint) returnTopics(ctx context.Context, topics []string) error {
	ctx, cancel := context.WithTimeout(ctx, laterProofWithin)
	defer cancel()
	if err := e.cfg.Admin.UnregisterEndpoint(ctx); err != nil {
		return err
	}
	return e.cfg.Admin.ReturnTopics(ctx, topics)
}

// Release makes the broker the only replica of some topics, until a session asks for one of their partitions.
func (e *Endpoint) Release(ctx context.Context, topics ...string) error {
	r := release{topics, make(chan error, 1)}
	for {
		state, changed := e.state.Changed()
		if state.Reason != "" {
			return nil // the broker leads everything
		}
		select {
		case e.releases <- r:
			return <-r.done
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Leave removes every trace of the endpoint from the broker, which is written with Produce requests until the node restarts.
func (e *Endpoint) Leave(ctx context.Context) error {
	e.leave()
	_, err := e.awaitState(ctx, func(s broker.Following) bool { return s.Reason != "" && !s.Failed })
	return err
}
