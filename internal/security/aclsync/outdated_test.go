package aclsync

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/lifecycle"
	"lockstep/kafkawire"
)

// stubborn is a broker that has alice and bob. It refuses to change alice, or knows no request for users.
type stubborn struct {
	*accessBroker
	err error
}

func (b stubborn) Users(context.Context) ([]kafkawire.User, error) {
	return []kafkawire.User{user("alice"), user("bob")}, b.err
}

func (b stubborn) AlterUsers(_ context.Context, _ []kafkawire.UserChange, refused func(kafkawire.User, error)) error {
	refused(user("alice"), broker.ErrMalformed)
	return nil
}

func TestUsersThatTheBrokerDidNotTakeAreOutdated(t *testing.T) {
	for _, err := range []error{nil, broker.ErrUnsupported} {
		synctest.Test(t, func(t *testing.T) {
			b, catalog := stubborn{newAccessBroker(), err}, &accessCatalog{t: t, g: fsm.NewGroup(fsm.CatalogGroup)}
			catalog.commit(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: fsm.IdentityLevel, Seed: 1})
			a := New(Config{Catalog: catalog, Broker: b, BrokerChanged: b.Changed, BrokerUp: b.isUp, Authenticates: true,
				Authorizes: func() bool { return false }, Peers: func() []int32 { return nil },
				Current: func(context.Context) error { return nil }, Logger: hclog.NewNullLogger()})
			t.Cleanup(lifecycle.Start(a.Run).Stop)
			want := func(when string, users map[kafkawire.User]bool, known bool) {
				synctest.Wait()
				if got, is := a.OutdatedUsers(t.Context()); is != known || !maps.Equal(got, users) {
					t.Errorf("%v, %s: outdated are %v, known: %t", err, when, got, is)
				}
			}
			want("in the first move", nil, true)
			catalog.commit(fsm.KindAlterUsers, fsm.AlterUsers{Changes: []fsm.EncryptedUser{{User: user("alice")}}})
			want("alice is deleted", map[kafkawire.User]bool{user("alice"): true}, true)
			b.setUp(false)
			want("another broker may come up", nil, false)
		})
	}
}
