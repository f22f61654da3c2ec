package aclsync

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// unlisted is a broker that does not list its users.
type unlisted struct {
	*accessBroker
	why error
}

func (b unlisted) Users(context.Context) ([]kafkawire.User, error) { return nil, b.why }

func TestOnlyHere(t *testing.T) {
	w := newUserWorld(t, mustKeys(t, keyA), nil)
	w.authorizes.Store(true)
	w.alter(password("replicated", "x"))
	w.has("created", w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL("replicated")}), "replicated")
	w.broker.edit(func() { w.broker.users[user("node")] = "x" })
	if users, acls, quotas, err := w.access.OnlyHere(t.Context()); err != nil || users != (Direct{}) || acls != (Direct{}) || quotas != (Direct{}) {
		t.Errorf("with what the catalog knows, and the node's user: %v, %v, %v, %v", users, acls, quotas, err)
	}
	w.broker.edit(func() { w.broker.users[user("dave")], w.broker.acls[readACL("direct")[0]] = "x", true })
	if users, acls, _, err := w.access.OnlyHere(t.Context()); err != nil || !strings.Contains(users.Names, "dave") || !strings.Contains(acls.Names, "direct") {
		t.Errorf("with a user and an ACL of its own: %v, %v, %v", users, acls, err)
	}
	for why, again := range map[error]bool{broker.ErrUnsupported: false, errors.New("timed out"): true} {
		cfg := w.access.cfg
		cfg.Broker = unlisted{w.broker, why}
		if users, _, _, err := New(cfg).OnlyHere(t.Context()); users.Unknown == nil || (err != nil) != again {
			t.Errorf("%v: %v, %v", why, users, err)
		}
	}
}

func TestCompleteOnlyWithTheClustersACLs(t *testing.T) {
	w := newAccessWorld(t)
	create := func(topic string) uint64 {
		return w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL(topic)})
	}
	w.has("created", create("a"), "a")
	if err := w.access.Complete(); err != nil {
		t.Errorf("the broker has everything: %v", err)
	}
	w.broker.setUp(false)
	if w.access.Complete() == nil {
		t.Error("what the old broker had counts for the next one")
	}
	w.broker.edit(func() { w.broker.authless, w.broker.acls = true, nil })
	w.broker.setUp(true)
	w.has("without an authorizer", create("b"))
	if err := w.access.Complete(); err == nil || !strings.Contains(err.Error(), "authorizer.class.name") {
		t.Errorf("a new broker without an authorizer: %v", err)
	}
}
