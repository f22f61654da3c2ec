package leaderendpoint

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// register returns when the broker's metadata lists the endpoint, which the controller may then elect.
func (e *Endpoint) register(ctx context.Context, found listeners) error {
	e.stopHeartbeats()
	self, err := e.cfg.Admin.Endpoint(ctx)
	if err != nil {
		return err
	}
	e.server.brokerID.Store(self.BrokerID)
	e.mayLead.Store(true)
	if err := e.listen(ctx, self.Port); err != nil {
		return err
	}

	cfg := e.cfg.Broker
	cfg.BootstrapServer = found.controller
	cfg.RequestTimeout = found.session
	controller := broker.NewController(cfg)
	// Brokers of one machine may share their cluster id, so the address tells their endpoints apart.
	incarnation := sha256.Sum256([]byte(e.cfg.Broker.BootstrapServer))
	epoch, err := controller.Register(ctx, broker.Registration{ClusterID: self.ClusterID, Incarnation: [16]byte(incarnation[:]),
		Listener: found.betweenBrokers, Address: e.listener.address})
	if err == nil {
		err = controller.Heartbeat(ctx, epoch)
	}
	if err != nil {
		controller.Close()
		return err
	}
	e.heartbeats = startHeartbeats(controller, epoch, found.session, e.log)

	for range watch.Retries(ctx, 2*time.Millisecond, 200*time.Millisecond) {
		self, err := e.cfg.Admin.Endpoint(ctx)
		if err != nil || self.Port == int32(e.listener.address.Port()) {
			return err
		}
	}
	return fmt.Errorf("the broker does not list the node: is broker.bootstrap_server its listener %s? %w", found.betweenBrokers, context.Cause(ctx))
}

// listen binds the port that is registered, if there is one. A follower learns another port only when its leader changes, so the
// endpoint must then give up its leaderships first.
func (e *Endpoint) listen(ctx context.Context, registered int32) (err error) {
	if e.listener == nil {
		e.listener, err = e.server.listen(ctx, e.cfg.Listen, uint16(registered))
	}
	if err != nil && registered != 0 {
		e.listener, err = e.server.listen(ctx, e.cfg.Listen, 0)
	}
	if err != nil || registered == 0 || registered == int32(e.listener.address.Port()) {
		return err
	}
	return e.cfg.Admin.UnregisterEndpoint(ctx)
}

// heartbeats keep the endpoint's session. They go on while the broker is down, because its controller returns first, and would
// otherwise move every leadership while the broker loads its logs.
type heartbeats struct {
	failed chan struct{} // closed when the endpoint must register again
	stop   func()
}

// heartbeatsPerSession lets a session outlast a pause of most of its length.
const heartbeatsPerSession = 8

func startHeartbeats(controller *broker.Controller, epoch int64, session time.Duration, log hclog.Logger) *heartbeats {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	h := &heartbeats{failed: make(chan struct{}), stop: func() {
		cancel()
		running.Wait()
		controller.Close()
	}}

	running.Go(func() {
		failures := 0
		for watch.Pause(ctx, session/heartbeatsPerSession) {
			err := controller.Heartbeat(ctx, epoch)
			if err == nil {
				failures = 0
				continue
			}
			failures++
			isLost := failures >= heartbeatsPerSession || broker.IsPermanent(err)
			if isLost && !watch.Closed(h.failed) {
				log.Debug("the node's session with the broker's controller has ended", "error", err)
				close(h.failed)
			}
		}
	})
	return h
}

func (e *Endpoint) stopHeartbeats() {
	if e.heartbeats != nil {
		e.heartbeats.stop()
		e.heartbeats = nil
	}
}
