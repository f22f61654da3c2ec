// Package authgate keeps clients away from a broker that lacks the authorizer which the cluster requires. Such a broker
// says yes to every authorization probe, and what its node then commits reaches all brokers.
//
// The cluster requires an authorizer once more than half of its brokers have one, and those brokers can serve every partition.
// The catalog keeps the requirement through restarts and replaced disks. Nodes compare only whether brokers have an authorizer,
// not its class.
package authgate

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/sys/watch"
)

const (
	// clientWait is how long a request waits for a node or a broker that has just started.
	clientWait = 2 * time.Second
	// retryEvery is the pause between two attempts to confirm the catalog.
	retryEvery = 100 * time.Millisecond
)

// Answer is what the local broker last said about its authorizer. The zero value means that it has said nothing.
type Answer struct {
	// Has is nil for a broker that keeps ACLs without naming an authorizer, as Redpanda does. It is not refused.
	Has *bool
	// Run is closed when that broker goes down. It may come back with another configuration.
	Run <-chan struct{}
}

func (a Answer) lacks() bool { return a.Has != nil && !*a.Has }

// current reports whether the answer is from the broker that runs now.
func (a Answer) current() bool { return a.Run != nil && !watch.Closed(a.Run) }

// Config of a Gate. Any goroutine may call its functions.
type Config struct {
	Broker *watch.Value[Answer]

	// Authorizer reads this node's catalog, and CatalogChanged advances when that changes.
	Authorizer     func() fsm.Authorizer
	CatalogChanged *watch.Index
	// Current returns nil if the catalog has every change of permissions that was acknowledged before the call.
	Current func(context.Context) error

	// Authorizes and HostRules are what the proxy would go by if the local broker alone counted.
	Authorizes func() bool
	HostRules  func(context.Context) *hostrules.Rules

	Logger hclog.Logger
}

// Gate decides whether the local broker's word on a client counts. Any goroutine may call its methods.
type Gate struct {
	cfg   Config
	state watch.Value[state] // only Run sets it
}

type state int

const (
	unconfirmed state = iota // the catalog may be from before the requirement
	optional                 // the cluster requires no authorizer
	required                 // it requires one, and the broker is not known to lack it
	refusing                 // it requires one, and the broker lacks it
)

// New returns a Gate. Until Run has confirmed the catalog, only a broker with an authorizer grants anything.
func New(cfg Config) *Gate { return &Gate{cfg: cfg} }

// Run follows the catalog and the broker until ctx ends.
func (g *Gate) Run(ctx context.Context) {
	for g.cfg.Current(ctx) != nil {
		if !watch.Pause(ctx, retryEvery) {
			return
		}
	}

	for {
		_, catalogChanged := g.cfg.CatalogChanged.Changed()
		answer, answered := g.cfg.Broker.Changed()
		switch {
		case g.cfg.Authorizer() != fsm.AuthorizerRequired:
			g.enter(optional)
		case answer.lacks():
			g.enter(refusing)
		default:
			g.enter(required)
		}

		select {
		case <-catalogChanged:
		case <-answered:
		case <-ctx.Done():
			return
		}
	}
}

func (g *Gate) enter(next state) {
	switch old := g.state.Get(); {
	case next == old:
		return
	case next == refusing:
		g.cfg.Logger.Error("this node serves no client: the cluster requires an authorizer, and its broker has none",
			"next", "set authorizer.class.name on the broker, and restart it")
	case old == refusing:
		g.cfg.Logger.Info("this node serves clients again")
	}
	g.state.Set(next)
}

// Refuses reports whether clients must be disconnected. The channel is closed when that may have changed.
func (g *Gate) Refuses() (bool, <-chan struct{}) {
	s, changed := g.state.Changed()
	return s == refusing, changed
}

// Authorizes reports whether a request needs a permission. Every permission needs HostRules.
func (g *Gate) Authorizes() bool { return g.state.Get() != optional || g.cfg.Authorizes() }

// HostRules returns nil, which grants nothing, unless the running broker has an authorizer or is known to need none.
func (g *Gate) HostRules(ctx context.Context) *hostrules.Rules {
	var overdue <-chan time.Time
	for {
		s, changed := g.state.Changed()
		answer, answered := g.cfg.Broker.Changed()
		rules := g.cfg.HostRules(ctx)
		switch {
		case rules == nil, s == refusing:
			return nil
		case watch.Closed(changed): // while it waited for the rules
			continue
		case s == optional, answer.current() && !answer.lacks():
			return rules
		}

		if overdue == nil {
			overdue = time.After(clientWait)
		}
		select {
		case <-changed:
		case <-answered:
		case <-overdue:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}
