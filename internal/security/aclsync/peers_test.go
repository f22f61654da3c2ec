package aclsync

import (
	"testing"

	"lockstep/fsm"
)

func TestAppliedEverywhereIsTheSlowestBrokersRevision(t *testing.T) {
	own, peer := newAccessWorld(t), newAccessWorld(t)
	own.running.Stop()
	own.peers = map[int32]*Enforcer{2: peer.access}
	own.start()

	created := fsm.CreateACLs{ACLs: readACL("a")}
	own.catalog.commit(fsm.KindCreateACLs, created)
	first := peer.catalog.commit(fsm.KindCreateACLs, created)
	peer.has("created", first, "a")
	peer.broker.setUp(false)

	deleted := fsm.DeleteACLs{ACLs: readACL("a")}
	peer.catalog.commit(fsm.KindDeleteACLs, deleted)
	second := own.catalog.commit(fsm.KindDeleteACLs, deleted)
	own.has("deleted", second)

	expect := func(when string, want uint64) {
		t.Helper()
		if got := own.access.AppliedEverywhere(); got != want {
			t.Errorf("%s: revision %d, want %d", when, got, want)
		}
	}
	expect("before the peer has responded", 0)
	own.access.askPeers(t.Context())
	expect("while the peer's broker is down", first)

	peer.broker.setUp(true)
	peer.has("deleted", second)
	own.access.askPeers(t.Context())
	expect("when that broker is back", second)
}
