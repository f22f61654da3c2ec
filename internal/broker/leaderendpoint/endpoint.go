package leaderendpoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// Config of an Endpoint.
type Config struct {
	// Enabled is false if the broker must not follow. What an earlier run has left on the broker is then removed.
	Enabled bool
	Broker  broker.Config
	Admin   *broker.Admin
	Health  Health
	// Profile returns the result of the running broker's examination.
	Profile func() *broker.Profile
	Listen  func(ctx context.Context, address string) (net.Listener, error)
}

// Health is the state of the local broker (broker.Health).
type Health interface {
	State() broker.HealthState
	Changed() <-chan struct{}
}

// Endpoint is the node's part in its broker's replication. Any goroutine may call its methods.
type Endpoint struct {
	cfg Config
	log hclog.Logger

	server   *server
	state    watch.Value[broker.Following] // zero until it is decided for the running broker
	mayLead  atomic.Bool
	releases chan release
	left     chan struct{} // closed by leave
	leave    func()
	stalled  chan struct{} // signalled when the broker has not fetched a partition for no known reason; capacity 1

	// Only the goroutine of Run uses these.
	listener   *listener   // nil before the first registration, and after the endpoint is withdrawn
	heartbeats *heartbeats // nil unless the endpoint is registered
	proved     bool        // the broker has followed this process, or an earlier one
	renewed    time.Time   // when the leader epochs were last raised because of a stalled partition
}

// Disabled is the state of an endpoint that is not enabled.
var Disabled = broker.Following{Reason: "broker.follow is false"}

// New returns an endpoint that decides nothing until Run.
func New(cfg Config) *Endpoint {
	cfg.Broker = cfg.Broker.WithDefaults()
	e := &Endpoint{cfg: cfg, log: cfg.Broker.Logger, server: newServer(cfg.Broker), releases: make(chan release), stalled: make(chan struct{}, 1)}
	e.left = make(chan struct{})
	e.leave = sync.OnceFunc(func() { close(e.left) })
	return e
}

// State says whether the broker follows. It is zero while the node finds that out, as after each start of the broker.
func (e *Endpoint) State() *watch.Value[broker.Following] { return &e.state }

// MayLead reports whether the broker may be a follower of some partition that the node serves.
func (e *Endpoint) MayLead() bool { return e.mayLead.Load() }

// IsFollowed waits until it is decided whether the broker follows.
func (e *Endpoint) IsFollowed(ctx context.Context) (bool, error) {
	state, err := e.awaitState(ctx, func(s broker.Following) bool { return s != broker.Following{} })
	return state.Active, err
}

// awaitState does not wait for a broker that is down.
func (e *Endpoint) awaitState(ctx context.Context, isWanted func(broker.Following) bool) (broker.Following, error) {
	for {
		state, changed := e.state.Changed()
		if isWanted(state) {
			return state, nil
		}
		healthChanged := e.cfg.Health.Changed()
		if !e.cfg.Health.State().Up {
			return state, errBrokerDown
		}
		select {
		case <-changed:
		case <-healthChanged:
		case <-ctx.Done():
			return state, context.Cause(ctx)
		}
	}
}

// Run decides whenever the broker comes up, and keeps the endpoint registered. It leaves the registration when it ends, so that a
// node which restarts at once still leads.
func (e *Endpoint) Run(ctx context.Context) {
	var electing sync.WaitGroup
	defer electing.Wait()
	defer e.stop()
	electing.Go(func() { e.takeLeaderships(ctx) })

	for ctx.Err() == nil {
		changed := e.cfg.Health.Changed()
		whileUp, cancel := context.WithCancel(ctx)
		var serving sync.WaitGroup
		if e.cfg.Health.State().Up {
			serving.Go(func() { e.serveBroker(whileUp) })
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		cancel()
		serving.Wait()
		e.state.Set(broker.Following{})
		e.server.refuseSessions(errBrokerDown)
	}
}

var (
	errBrokerDown = errors.New("the broker does not respond")
	errWithdrawn  = errors.New("the node has given the broker the leadership of its partitions")
)

// Pauses between attempts to make a broker follow that has failed to.
const (
	firstRetry = time.Minute
	lastRetry  = time.Hour
)

// serveBroker returns when ctx ends.
func (e *Endpoint) serveBroker(ctx context.Context) {
	retry := firstRetry
	for ctx.Err() == nil {
		err := e.establish(ctx)
		if err == nil {
			e.lead(ctx)
			continue
		}
		if ctx.Err() != nil || !e.withdraw(ctx) {
			return
		}

		_, isFinal := errors.AsType[unsuitable](err)
		e.state.Set(broker.Following{Reason: err.Error(), Failed: !isFinal})
		if isFinal {
			e.log.Debug("the node writes to its broker with Produce requests", "reason", err)
			<-ctx.Done()
			return
		}
		e.log.Warn("the broker does not follow its node, which writes with Produce requests instead", "error", err,
			"next", "check the broker's own log; the node tries again", "retry-in", retry)
		select {
		case <-time.After(retry):
		case <-e.left:
		case <-ctx.Done():
		}
		retry = min(2*retry, lastRetry)
	}
}

// How long establish may take. Partitions are offline meanwhile. A broker that has followed before gets longer, because it may be
// busy with thousands of them, and giving up would move them all.
const (
	firstProofWithin = 30 * time.Second
	laterProofWithin = 2 * time.Minute
)

// establish registers the endpoint, and returns nil if the broker follows it.
func (e *Endpoint) establish(ctx context.Context) error {
	if err := e.checkNode(); err != nil {
		return err
	}
	scratch, err := e.cfg.Admin.Topic(ctx, broker.FollowerScratchTopic)
	e.proved = e.proved || err == nil && scratch.Followed
	within := firstProofWithin
	if e.proved {
		within = laterProofWithin
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for range watch.Retries(ctx, 100*time.Millisecond, 5*time.Second) {
		err = e.registerAndProve(ctx)
		if _, isFinal := errors.AsType[unsuitable](err); err == nil || isFinal || !e.proved {
			return err
		}
	}
	return cmp.Or(err, context.Cause(ctx))
}

func (e *Endpoint) registerAndProve(ctx context.Context) error {
	found, err := e.prepare(ctx)
	if err != nil {
		return err
	}
	if err := e.register(ctx, found); err != nil {
		return err
	}
	e.server.acceptSessions()
	if err := e.prove(ctx); err != nil {
		return fmt.Errorf("test it with topic %s: %w", broker.FollowerScratchTopic, err)
	}
	e.proved = true
	return nil
}

func (e *Endpoint) checkNode() error {
	switch p := e.cfg.Profile(); {
	case !e.cfg.Enabled:
		return unsuitable(Disabled.Reason)
	case watch.Closed(e.left):
		return unsuitable("lockstep leave has prepared it to run alone; if the cluster goes on, restart the node")
	case p.AppendMode != broker.Pipelined || p.Reason != "" || len(p.RefusedCodecs) > 0:
		return unsuitable("it has not passed the examination as Apache Kafka does")
	}
	return checkAccess(e.cfg.Broker)
}

// prepare creates the topics that must exist before the endpoint registers.
func (e *Endpoint) prepare(ctx context.Context) (found listeners, err error) {
	admin := e.cfg.Admin
	offered, err := admin.ApiVersions(ctx)
	if err != nil {
		return found, err
	}
	if err := checkRelease(offered); err != nil {
		return found, err
	}
	self, err := admin.Endpoint(ctx)
	if err != nil {
		return found, err
	}
	settings, err := admin.Settings(ctx, self.BrokerID)
	if err != nil {
		return found, fmt.Errorf("read the broker's settings: %w", err)
	}
	if found, err = readListeners(settings); err != nil {
		return found, err
	}

	if err := admin.OpenScratch(ctx, broker.FollowerScratchTopic, 1, 1); err != nil {
		return found, err
	}
	return found, admin.CreateCoordinatorTopics(ctx, settings)
}

// withdraw returns true when the broker leads all its partitions, and false if ctx ends first.
func (e *Endpoint) withdraw(ctx context.Context) bool {
	e.stop()
	warned := false
	for range watch.Retries(ctx, 100*time.Millisecond, 5*time.Second) {
		err := e.cfg.Admin.RemoveEndpoint(ctx)
		if err == nil {
			e.mayLead.Store(false)
			e.proved = false
			return true
		}
		if ctx.Err() == nil && !warned {
			warned = true
			e.log.Warn("cannot give the broker the leadership of its partitions yet, so they are offline on this node", "error", err)
		}
	}
	return false
}

func (e *Endpoint) stop() {
	e.stopHeartbeats()
	e.server.refuseSessions(errWithdrawn)
	e.listener.close()
	e.listener = nil
}
