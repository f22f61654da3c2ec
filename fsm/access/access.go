// Package access holds the ACLs, client quotas and SCRAM users (together: rules) that were set through Lockstep. Every node
// applies them to its broker, and leaves the broker's other rules alone. So deleted rules are kept as tombstones: a broker that
// was down, or was restored from a backup, still has them.
package access

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"lockstep/kafkawire"
)

// MaxRules is the most ACLs, quotas and users that the catalog holds. The newest KeptDeletedRules deleted ones are always
// remembered, for a broker that is restored from a backup. Older ones stay until ForgetDeleted.
const (
	MaxRules         = 20_000
	KeptDeletedRules = 10_000
)

// Rule is the catalog's record of one ACL, quota or user.
type Rule struct {
	Revision  uint64  // Access.Revision at the rule's last change
	Deleted   bool    // no broker may have it
	Value     float64 // the quota's value, if it is not deleted
	Encrypted string  // the user's encrypted credential, if it is not deleted
}

// Access holds all ACLs, quotas and users of the catalog. It is modified in place: readers copy
// what they need.
type Access struct {
	Revision uint64 // counts changes
	ACLs     map[kafkawire.ACL]Rule
	Quotas   map[kafkawire.Quota]Rule
	Users    map[kafkawire.User]Rule
	deleted  int // how many rules are marked as deleted
	recent   recentChanges
}

// New returns an Access without rules.
func New() *Access {
	return &Access{ACLs: make(map[kafkawire.ACL]Rule), Quotas: make(map[kafkawire.Quota]Rule), Users: make(map[kafkawire.User]Rule)}
}

// Clone returns a copy that the caller may keep.
func (a *Access) Clone() *Access {
	return &Access{Revision: a.Revision, ACLs: maps.Clone(a.ACLs), Quotas: maps.Clone(a.Quotas), Users: maps.Clone(a.Users), deleted: a.deleted}
}

// RuleCount counts the rules that are not deleted.
func (a *Access) RuleCount() int { return len(a.ACLs) + len(a.Quotas) + len(a.Users) - a.deleted }

// EncryptedUser is a user with its encrypted credential, which is opaque here. An empty credential deletes the user.
type EncryptedUser struct {
	User      kafkawire.User `json:"user"`
	Encrypted []byte         `json:"sealed,omitempty"`
}

// Errors of a rejected change. No part of such a change is applied.
var (
	ErrTooMany   = fmt.Errorf("the catalog holds at most %d ACLs, quotas and SCRAM users", MaxRules)
	ErrNotFinite = errors.New("a quota is a finite number")
)

// setRule stores a rule and counts the change, if there is one.
func setRule[K comparable](a *Access, rules map[K]Rule, k K, r Rule) {
	old, known := rules[k]
	if known && old.Deleted == r.Deleted && old.Value == r.Value && old.Encrypted == r.Encrypted {
		return
	}
	if known && old.Deleted {
		a.deleted--
	}
	if r.Deleted {
		a.deleted++
	}
	a.Revision++
	r.Revision = a.Revision
	rules[k] = r
	a.recent.add(k, a.Revision)
}

// checkSize refuses a change that adds rules beyond MaxRules.
func (a *Access) checkSize(added int) error {
	if added == 0 || a.RuleCount()+added <= MaxRules {
		return nil
	}
	return ErrTooMany
}

// CreateACLs adds ACLs. Existing ones stay as they are.
func (a *Access) CreateACLs(acls []kafkawire.ACL) error {
	added := make(map[kafkawire.ACL]bool)
	for _, acl := range acls {
		if r, known := a.ACLs[acl]; !known || r.Deleted {
			added[acl] = true
		}
	}
	if err := a.checkSize(len(added)); err != nil {
		return err
	}
	for _, acl := range acls {
		setRule(a, a.ACLs, acl, Rule{})
	}
	return nil
}

// DeleteACLs deletes ACLs, including ones that only brokers know.
func (a *Access) DeleteACLs(acls []kafkawire.ACL) {
	for _, acl := range acls {
		setRule(a, a.ACLs, acl, Rule{Deleted: true})
	}
}

// AlterQuotas sets and deletes quotas, in this order.
func (a *Access) AlterQuotas(changes []kafkawire.QuotaChange) error {
	added := make(map[kafkawire.Quota]bool)
	for _, c := range changes {
		if c.Delete {
			continue
		}
		if math.IsNaN(c.Value) || math.IsInf(c.Value, 0) {
			return ErrNotFinite
		}
		if r, known := a.Quotas[c.Quota]; !known || r.Deleted {
			added[c.Quota] = true
		}
	}
	if err := a.checkSize(len(added)); err != nil {
		return err
	}
	for _, c := range changes {
		if c.Delete {
			setRule(a, a.Quotas, c.Quota, Rule{Deleted: true})
		} else {
			setRule(a, a.Quotas, c.Quota, Rule{Value: c.Value})
		}
	}
	return nil
}

// AlterUsers sets and deletes users, in this order.
func (a *Access) AlterUsers(changes []EncryptedUser) error {
	added := make(map[kafkawire.User]bool)
	for _, u := range changes {
		if r, known := a.Users[u.User]; len(u.Encrypted) > 0 && (!known || r.Deleted) {
			added[u.User] = true
		}
	}
	if err := a.checkSize(len(added)); err != nil {
		return err
	}
	for _, u := range changes {
		setRule(a, a.Users, u.User, Rule{Deleted: len(u.Encrypted) == 0, Encrypted: string(u.Encrypted)})
	}
	return nil
}

// ExcessDeleted counts the deleted rules beyond KeptDeletedRules.
func (a *Access) ExcessDeleted() int { return max(0, a.deleted-KeptDeletedRules) }

// Forgettable returns the revision up to which ForgetDeleted would forget deleted rules, or 0 if it would forget none.
func (a *Access) Forgettable(upTo uint64) uint64 {
	excess := a.ExcessDeleted()
	if excess == 0 {
		return 0
	}
	revisions := slices.Concat(deletedAt(a.ACLs, upTo), deletedAt(a.Quotas, upTo), deletedAt(a.Users, upTo))
	switch {
	case len(revisions) == 0:
		return 0
	case len(revisions) < excess:
		return upTo
	}
	slices.Sort(revisions)
	return revisions[excess-1]
}

// ForgetDeleted forgets the rules that were deleted at or before a revision, except for the newest KeptDeletedRules. It reports
// whether it forgot any.
func (a *Access) ForgetDeleted(upTo uint64) bool {
	last := a.Forgettable(upTo)
	if last == 0 {
		return false
	}
	a.deleted -= dropDeleted(a.ACLs, last) + dropDeleted(a.Quotas, last) + dropDeleted(a.Users, last)
	return true
}

func deletedAt[K comparable](rules map[K]Rule, upTo uint64) (revisions []uint64) {
	for _, r := range rules {
		if r.Deleted && r.Revision <= upTo {
			revisions = append(revisions, r.Revision)
		}
	}
	return revisions
}

func dropDeleted[K comparable](rules map[K]Rule, upTo uint64) (dropped int) {
	before := len(rules)
	maps.DeleteFunc(rules, func(_ K, r Rule) bool { return r.Deleted && r.Revision <= upTo })
	return before - len(rules)
}

func compareACL(a, b kafkawire.ACL) int {
	return cmp.Or(cmp.Compare(a.Resource, b.Resource), strings.Compare(a.Name, b.Name), cmp.Compare(a.Pattern, b.Pattern),
		strings.Compare(a.Principal, b.Principal), strings.Compare(a.Host, b.Host),
		cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
}

func compareQuota(a, b kafkawire.Quota) int {
	return cmp.Or(cmp.Compare(a.UserIs, b.UserIs), strings.Compare(a.User, b.User),
		cmp.Compare(a.ClientIs, b.ClientIs), strings.Compare(a.Client, b.Client), strings.Compare(a.Key, b.Key))
}

func compareUser(a, b kafkawire.User) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.Mechanism, b.Mechanism))
}
