package authgate

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/sys/watch"
)

// node is a Gate before a broker that, by itself, would allow everything.
type node struct {
	*Gate
	t         *testing.T
	broker    watch.Value[Answer]
	catalog   watch.Value[fsm.Authorizer]
	changed   watch.Index
	confirmed atomic.Bool
}

func start(t *testing.T) *node {
	n := &node{t: t}
	n.Gate = New(Config{Broker: &n.broker, Authorizer: n.catalog.Get, CatalogChanged: &n.changed, Logger: hclog.NewNullLogger(),
		Authorizes: func() bool { return false },
		HostRules:  func(context.Context) *hostrules.Rules { return new(hostrules.Rules) },
		Current: func(context.Context) error {
			if !n.confirmed.Load() {
				return errors.New("no leader")
			}
			return nil
		}})
	go n.Run(t.Context())
	return n
}

func (n *node) commit(a fsm.Authorizer) {
	n.catalog.Set(a)
	n.confirmed.Store(true)
	n.changed.Set(n.changed.Get() + 1)
	<-time.After(2 * retryEvery)
}

func (n *node) startBroker(has *bool) (stop func()) {
	run := make(chan struct{})
	n.broker.Set(Answer{Has: has, Run: run})
	return func() { close(run) }
}

func (n *node) expect(when, want string) {
	n.t.Helper()
	synctest.Wait()

	got := "grants nothing"
	if !n.Authorizes() {
		got = "is open"
	} else if n.HostRules(n.t.Context()) != nil {
		got = "asks the broker"
	}
	if refuses, _ := n.Refuses(); refuses {
		got += ", disconnects"
	}
	if got != want {
		n.t.Errorf("%s, the node %s; want: %s", when, got, want)
	}
}

func TestNoWindowAfterTheNodeStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		n.startBroker(new(false))
		n.expect("with an old catalog", "grants nothing")

		n.commit(fsm.AuthorizerRequired)
		n.expect("with the current catalog", "grants nothing, disconnects")

		for _, a := range []fsm.Authorizer{fsm.AuthorizerRemoving, fsm.AuthorizerNone, fsm.AuthorizerAdding} {
			n.commit(a)
			n.expect("in the state "+string(a), "is open")
		}
	})
}

func TestNoWindowAfterTheBrokerStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		n.commit(fsm.AuthorizerRequired)
		n.expect("before any answer", "grants nothing")

		stop := n.startBroker(new(true))
		n.expect("with an authorizer", "asks the broker")

		stop()
		n.expect("with the answer of an earlier broker", "grants nothing")

		n.startBroker(new(false))
		n.expect("without an authorizer", "grants nothing, disconnects")

		n.startBroker(nil)
		n.expect("with ACLs, and no name of an authorizer", "asks the broker")
	})
}

func TestEarlyRequestWaitsForTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		n.startBroker(new(false))
		time.AfterFunc(clientWait/2, func() { n.confirmed.Store(true) })
		n.expect("just before the first election", "asks the broker")
	})
}
