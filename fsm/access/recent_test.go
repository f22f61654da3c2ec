package access

import (
	"fmt"
	"maps"
	"math"
	"testing"

	"lockstep/kafkawire"
)

func numberedACLs(from, to int) (acls []kafkawire.ACL) {
	for i := from; i < to; i++ {
		acls = append(acls, kafkawire.ACL{Name: fmt.Sprint("t", i)})
	}
	return acls
}

func TestChangedSinceHasExactlyTheLaterRules(t *testing.T) {
	a := New()
	a.DeleteACLs(numberedACLs(0, maxRecent+10))
	if err := a.Restore(Restore{PlanRevision: a.Revision, ACLs: numberedACLs(maxRecent, maxRecent+20),
		Quotas: []kafkawire.QuotaChange{{Value: 1}}, Users: []EncryptedUser{{Encrypted: []byte("x")}}}); err != nil {
		t.Fatal(err)
	}
	for _, back := range []uint64{0, 1, 22, 25, maxRecent / 2} {
		since := a.Revision - back
		want := a.Clone()
		maps.DeleteFunc(want.ACLs, func(_ kafkawire.ACL, r Rule) bool { return r.Revision <= since })
		maps.DeleteFunc(want.Quotas, func(_ kafkawire.Quota, r Rule) bool { return r.Revision <= since })
		maps.DeleteFunc(want.Users, func(_ kafkawire.User, r Rule) bool { return r.Revision <= since })
		got := a.ChangedSince(since)
		if got == nil || got.Revision != a.Revision || !maps.Equal(got.ACLs, want.ACLs) || !maps.Equal(got.Quotas, want.Quotas) || !maps.Equal(got.Users, want.Users) {
			t.Errorf("the last %d changes are wrong", back)
		}
	}
	if a.ChangedSince(0) != nil || a.ChangedSince(math.MaxUint64) != nil {
		t.Error("changes are known for a revision that is too old or too new")
	}
}

func TestChangedSinceKnowsOnlyChangesOfRules(t *testing.T) {
	a := New()
	a.DeleteACLs(numberedACLs(0, 2))
	a.Revision++ // as SetAuthorizer does
	if a.ChangedSince(2) != nil {
		t.Error("the last revision is taken for a rule")
	}
	a.DeleteACLs(numberedACLs(2, 3))
	if a.ChangedSince(2) != nil || a.ChangedSince(3) == nil {
		t.Error("the known changes do not begin after that revision")
	}
}
