package access

import (
	"slices"

	"lockstep/kafkawire"
)

// Restore adds a backup's ACLs, quotas and users. It never overwrites an existing rule, nor revives one that was deleted after
// the operator saw the restore plan. So it is idempotent.
type Restore struct {
	PlanRevision uint64                  `json:"since"` // Access.Revision when the plan was made
	ACLs         []kafkawire.ACL         `json:"acls,omitempty"`
	Quotas       []kafkawire.QuotaChange `json:"quotas,omitempty"`
	// Users has all credentials of each of its users.
	Users []EncryptedUser `json:"users,omitempty"`
}

// Len counts the rules.
func (r Restore) Len() int { return len(r.ACLs) + len(r.Quotas) + len(r.Users) }

func stays[K comparable](rules map[K]Rule, k K, since uint64) bool {
	r, known := rules[k]
	return known && (!r.Deleted || r.Revision > since)
}

// Missing returns the rules that a Restore would add. It skips a user that has any credential, because restoring the other SCRAM
// mechanism would bring an old password back.
func (a *Access) Missing(r Restore) Restore {
	r.ACLs = slices.DeleteFunc(slices.Clone(r.ACLs), func(acl kafkawire.ACL) bool { return stays(a.ACLs, acl, r.PlanRevision) })
	r.Quotas = slices.DeleteFunc(slices.Clone(r.Quotas), func(c kafkawire.QuotaChange) bool { return c.Delete || stays(a.Quotas, c.Quota, r.PlanRevision) })
	r.Users = slices.DeleteFunc(slices.Clone(r.Users), func(u EncryptedUser) bool {
		return len(u.Encrypted) == 0 || stays(a.Users, kafkawire.User{Name: u.User.Name, Mechanism: kafkawire.ScramSHA256}, r.PlanRevision) ||
			stays(a.Users, kafkawire.User{Name: u.User.Name, Mechanism: kafkawire.ScramSHA512}, r.PlanRevision)
	})
	return r
}

// Restore adds the rules that Missing returns.
func (a *Access) Restore(r Restore) error {
	r = a.Missing(r)
	if err := a.checkSize(r.Len()); err != nil {
		return err
	}
	if err := a.AlterQuotas(r.Quotas); err != nil { // first, because only quotas can still be rejected
		return err
	}
	if err := a.CreateACLs(r.ACLs); err != nil {
		return err
	}
	return a.AlterUsers(r.Users)
}
