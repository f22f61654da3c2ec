package transport

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
)

// unlistedPair returns node 1, with a certificate for name, and node 2, which does not list it.
func unlistedPair(t *testing.T, name string, unlisted func(Hello) bool) (a, b *testNode) {
	ca := newAuthority(t, "ours")
	a = newNode(t, helloOf(1), admitAll, ca.withTLS(t, nodeCert(name), ca))
	b = newNode(t, helloOf(2), admitAll, ca.withTLS(t, nodeCert("lockstep-node-2"), ca), func(c *Config) { c.Unlisted = unlisted })
	b.Handle(MethodJoin, echo)
	b.Handle(MethodSubmit, echo)
	a.SetPeer(2, b.Addr().String())
	if err := b.serve(); err != nil {
		t.Fatal(err)
	}
	return a, b
}

func TestUnlistedNodeReachesOnlyJoin(t *testing.T) {
	var admit atomic.Bool
	a, b := unlistedPair(t, "lockstep-node-1", func(Hello) bool { return admit.Load() })
	_, err := a.Call(testContext(t), 2, MethodJoin, nil)
	wantRefused(t, err, true, "node 1 is not in raft.peers of node 2")

	admit.Store(true)
	if _, err := a.Call(testContext(t), 2, MethodJoin, nil); err != nil {
		t.Fatal(err)
	}
	_, err = a.Call(testContext(t), 2, MethodSubmit, nil)
	if remote, ok := errors.AsType[*RemoteError](err); !ok || !strings.Contains(remote.Message, "not in raft.peers") {
		t.Errorf("another method: %v", err)
	}
	_, _, err = a.dial(testContext(t), 2, kindRaft, 0)
	wantRefused(t, err, true, "not in raft.peers")

	b.SetPeer(1, a.Addr().String())
	if _, err := a.Call(testContext(t), 2, MethodSubmit, nil); err != nil {
		t.Errorf("once it is listed: %v", err)
	}
}

func TestUnlistedNodeNeedsItsCertificate(t *testing.T) {
	a, _ := unlistedPair(t, "lockstep-node-3", func(h Hello) bool {
		t.Errorf("%+v was heard", h)
		return true
	})
	_, err := a.Call(testContext(t), 2, MethodJoin, nil)
	wantRefused(t, err, true, "not in raft.peers")
}
