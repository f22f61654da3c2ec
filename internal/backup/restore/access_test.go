package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/access"
	"lockstep/internal/backup/format"
	"lockstep/internal/security/aclsync"
	"lockstep/kafkawire"
)

// fakeCatalog is a cluster's catalog, without Raft.
type fakeCatalog struct {
	*fsm.Catalog
	directRules aclsync.DirectRules
}

func (c fakeCatalog) ReadCatalog(_ context.Context, read func(*fsm.Catalog)) error {
	read(c.Catalog)
	return nil
}

func (c fakeCatalog) ReadDirectRules(context.Context) (aclsync.DirectRules, error) {
	return c.directRules, nil
}
func (c fakeCatalog) CheckDecryptable(fsm.EncryptedUser) error { return nil }

func (c fakeCatalog) RestoreAccess(_ context.Context, parts []fsm.RestoreAccess) (err error) {
	for _, part := range parts {
		err = errors.Join(err, c.Access.Restore(part))
	}
	return err
}

func readOf(topic string) kafkawire.ACL {
	return kafkawire.ACL{Resource: 2, Name: topic, Pattern: 3, Principal: "User:a", Host: "*", Operation: 3, Permission: 3}
}

func TestPlanListsTheRestoredRules(t *testing.T) {
	admin := kafkawire.User{Name: "admin", Mechanism: kafkawire.ScramSHA512}
	c := fakeCatalog{fsm.NewGroup(fsm.CatalogGroup).Catalog, aclsync.DirectRules{kafkawire.User{Name: "admin", Mechanism: kafkawire.ScramSHA256}.String(): true}}
	r, p := &Restorer{cfg: Config{Access: c}}, new(Plan)
	s := &format.State{ACLs: map[kafkawire.ACL]bool{readOf("kept"): true, readOf("lost\n"): true}, Users: map[kafkawire.User]format.Bytes{admin: "old"}}
	plan := func(acls ...kafkawire.ACL) error {
		err := c.Access.CreateACLs(acls)
		l, unread := r.readTargetMetadata(t.Context())
		return errors.Join(err, unread, r.planRules(t.Context(), p, s, l))
	}
	err := plan(readOf("kept"), readOf("new"))
	stay := []string{`ACL ALLOW "User:a" from "*" to READ LITERAL TOPIC "new": it is missing from the restore point`, `user "admin" (SCRAM-SHA-512): it was set on a broker directly`}
	if err != nil || !slices.Equal(p.Rules.Restored, []string{`ACL ALLOW "User:a" from "*" to READ LITERAL TOPIC "lost\n"`}) || !slices.Equal(p.Rules.Kept, stay) {
		t.Fatalf("%+v, %v", p.Rules, err)
	}

	clear(c.directRules) // the plan did not list the user as restored
	if err := r.restoreAccess(t.Context(), p, s); err != nil || len(c.Access.ACLs) != 3 || len(c.Access.Users) != 0 {
		t.Errorf("%+v, %v", c.Access, err)
	}
	for n := range access.MaxRules {
		s.ACLs[readOf(fmt.Sprint(n))] = true
	}
	if err := plan(); !errors.Is(err, access.ErrTooMany) {
		t.Errorf("with more rules than the catalog takes: %v", err)
	}
}
