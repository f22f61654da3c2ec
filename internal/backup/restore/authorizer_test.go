package restore

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/access"
	"lockstep/internal/backup/format"
	"lockstep/internal/security/aclsync"
	"lockstep/kafkawire"
)

// allow returns an ACL for a topic. A name that ends in a dash is a prefix.
func allow(name string) kafkawire.ACL {
	acl := kafkawire.ACL{Resource: int8(kmsg.ACLResourceTypeTopic), Name: name, Pattern: int8(kmsg.ACLResourcePatternTypeLiteral),
		Principal: "User:alice", Host: "*", Operation: int8(kmsg.ACLOperationRead), Permission: int8(kmsg.ACLPermissionTypeAllow)}
	if strings.HasSuffix(name, "-") {
		acl.Pattern = int8(kmsg.ACLResourcePatternTypePrefixed)
	}
	return acl
}

func deny(name string) kafkawire.ACL {
	acl := allow(name)
	acl.Permission = int8(kmsg.ACLPermissionTypeDeny)
	return acl
}

func stateWithACLs(acls ...kafkawire.ACL) *format.State {
	s := &format.State{Topics: map[uint64]format.Topic{1: {Name: "hr-pay"}}, ACLs: map[kafkawire.ACL]bool{}}
	for _, acl := range acls {
		s.ACLs[acl] = true
	}
	return s
}

func TestProtectedTopicsNeedAnAuthorizer(t *testing.T) {
	withoutACLs := stateWithACLs()
	withoutACLs.Cluster.Authorizer = true
	states := map[string]*format.State{"literal": stateWithACLs(allow("hr-pay")), "prefixed": stateWithACLs(allow("hr-")),
		"wildcard": stateWithACLs(allow("*")), "denied for lack of an ACL": stateWithACLs(allow("other")), "no ACL at all": withoutACLs}

	for name, s := range states {
		for _, req := range []Request{{}, {Topic: "hr-pay"}, {Topic: "hr-pay", As: "copy"}, {AcceptOpenTopics: true}} {
			for _, authorizer := range []fsm.Authorizer{fsm.AuthorizerNone, fsm.AuthorizerAdding, fsm.AuthorizerRemoving, fsm.AuthorizerRequired} {
				p := &Plan{Request: req, Topics: []Topic{{ID: 1, Name: "hr-pay"}}}
				p.planProtection(s, targetMetadata{access: access.New(), authorizer: authorizer}, Target{})
				if want := authorizer != fsm.AuthorizerRequired && !req.AcceptOpenTopics; (p.Refusal() != nil) != want {
					t.Errorf("%s, %+v, authorizer %q: the refusal is %v", name, req, authorizer, p.Refusal())
				}
			}
		}
	}

	if err := checkAuthorizer(stateWithACLs(), targetMetadata{}); err != nil {
		t.Errorf("an open cluster's backup is refused: %v", err)
	}
}

func TestSingleTopicKeepsItsRestrictions(t *testing.T) {
	type acls = []kafkawire.ACL
	for _, c := range []struct {
		name          string
		had, has      acls
		allowEveryone bool
		refused       bool
	}{
		{"the broker denies a topic without ACLs", acls{allow("hr-pay")}, nil, false, false},
		{"the broker allows it", acls{allow("hr-pay")}, acls{allow("hr-pay")}, true, true},
		{"it had a prefixed ACL", acls{allow("hr-")}, nil, true, true},
		{"it had a wildcard ACL", acls{allow("*")}, nil, true, true},
		{"the new name has an ACL", acls{allow("hr-pay")}, acls{allow("copy-")}, true, false},
		{"it had no ACL", acls{allow("other")}, nil, true, false},
		{"a DENY is lost", acls{allow("*"), deny("hr-pay")}, acls{allow("*"), deny("hr-pay")}, false, true},
		{"a DENY covers the new name", acls{allow("*"), deny("hr-pay")}, acls{allow("*"), deny("copy-")}, false, false},
	} {
		meta := targetMetadata{access: access.New(), authorizer: fsm.AuthorizerRequired}
		if err := meta.access.CreateACLs(c.has); err != nil {
			t.Fatal(err)
		}
		p := &Plan{Request: Request{Topic: "hr-pay", As: "copy-1"}, Topics: []Topic{{ID: 1, Name: "copy-1"}}}
		p.planProtection(stateWithACLs(c.had...), meta, Target{MayAllowEveryone: c.allowEveryone})
		if (p.Refusal() != nil) != c.refused {
			t.Errorf("%s: the refusal is %v", c.name, p.Refusal())
		}
	}
}

type catalogAccess struct {
	Access
	catalog *fsm.Catalog
}

func (a catalogAccess) ReadCatalog(_ context.Context, read func(*fsm.Catalog)) error {
	read(a.catalog)
	return nil
}

func TestTopicsWaitUntilTheACLsAreInForce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		catalog := fsm.NewGroup(fsm.CatalogGroup).Catalog
		catalog.Authorizer = fsm.AuthorizerRequired
		a := &attempt{Restorer: &Restorer{cfg: Config{Access: catalogAccess{catalog: catalog}}}, plan: new(Plan), state: stateWithACLs(deny("*"))}
		a.aclsInForceAt = aclsInForceAt(a.plan, a.state, Target{HasOtherBrokers: true})

		began := time.Now()
		if err := a.awaitProtection(t.Context()); err != nil || time.Since(began) < aclsync.LeaseTime {
			t.Errorf("after %s, while another node may still trust older ACLs: %v", time.Since(began), err)
		}

		catalog.Authorizer = fsm.AuthorizerRemoving
		if err := a.awaitProtection(t.Context()); !errors.Is(err, errNoAuthorizer) {
			t.Errorf("after the authorizer was removed: %v", err)
		}
	})
}
