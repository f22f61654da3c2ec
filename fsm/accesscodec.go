package fsm

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lockstep/kafkawire"
)

// The section of a state that holds ACLs and quotas. It follows the consumer groups:
//
//	number     revision
//	count      ACLs, sorted: resource, pattern, operation, permission (a byte each), name,
//	           principal, host, rule
//	count      quotas, sorted: kind of the user, user, kind of the client id, client id,
//	           key, rule
//	count      from feature level 4 on: users, sorted: name, mechanism (a byte), rule, and the
//	           sealed credential if the user is not deleted
//
// A rule is its revision and a byte, which is 1 if the rule is deleted. A quota that is not
// deleted also has 8 bytes with its value, little-endian.

// The smallest encodings in bytes, by which counts are checked before memory is allocated.
const (
	minACLSize   = 4 + 3 + 2
	minQuotaSize = 2 + 3 + 2
)

func (a *Access) appendTo(b []byte, level int) []byte {
	b = binary.AppendUvarint(b, a.Revision)
	b = binary.AppendUvarint(b, uint64(len(a.ACLs)))
	for _, acl := range slices.SortedFunc(maps.Keys(a.ACLs), compareACL) {
		b = append(b, byte(acl.Resource), byte(acl.Pattern), byte(acl.Operation), byte(acl.Permission))
		b = appendString(appendString(appendString(b, acl.Name), acl.Principal), acl.Host)
		b = appendRule(b, a.ACLs[acl])
	}
	b = binary.AppendUvarint(b, uint64(len(a.Quotas)))
	for _, q := range slices.SortedFunc(maps.Keys(a.Quotas), compareQuota) {
		b = appendString(append(b, byte(q.UserIs)), q.User)
		b = appendString(append(b, byte(q.ClientIs)), q.Client)
		r := a.Quotas[q]
		b = appendRule(appendString(b, q.Key), r)
		if !r.Deleted {
			b = binary.LittleEndian.AppendUint64(b, math.Float64bits(r.Value))
		}
	}
	if level >= IdentityLevel {
		b = a.appendUsers(b)
	}
	return b
}

func appendRule(b []byte, r Rule) []byte {
	return append(binary.AppendUvarint(b, r.Revision), flag(r.Deleted))
}

// access reads what appendTo wrote.
func (r *stateReader) access(level int) *Access {
	a := newAccess()
	a.Revision = r.number("revision of the ACLs", math.MaxUint64)
	seen := make(map[uint64]bool)
	r.acls(a, seen)
	r.quotas(a, seen)
	if level >= IdentityLevel {
		r.users(a, seen)
	}
	if a.deleted > MaxDeletedRules || a.live() > MaxRules {
		r.fail("%d ACLs, quotas and users, and %d that are gone", a.live(), a.deleted)
	}
	return a
}

func (r *stateReader) acls(a *Access, seen map[uint64]bool) {
	var last kafkawire.ACL
	for i := range r.each("ACLs", minACLSize) {
		codes := r.bytes("ACL", 4)
		if codes == nil {
			return
		}
		acl := kafkawire.ACL{Resource: int8(codes[0]), Pattern: int8(codes[1]), Operation: int8(codes[2]), Permission: int8(codes[3])}
		acl.Name, acl.Principal, acl.Host = r.string("resource of an ACL"), r.string("principal"), r.string("host")
		rule := r.rule(a, seen)
		if i > 0 && compareACL(last, acl) >= 0 {
			r.fail("the ACL on %q follows that on %q: not sorted", acl.Name, last.Name)
		}
		a.ACLs[acl], last = rule, acl
	}
}

func (r *stateReader) quotas(a *Access, seen map[uint64]bool) {
	var last kafkawire.Quota
	for i := range r.each("quotas", minQuotaSize) {
		var q kafkawire.Quota
		q.UserIs, q.User = r.name("user")
		q.ClientIs, q.Client = r.name("client id")
		q.Key = r.string("quota")
		rule := r.rule(a, seen)
		if !rule.Deleted {
			rule.Value = math.Float64frombits(r.uint64("value of a quota"))
		}
		switch {
		case i > 0 && compareQuota(last, q) >= 0:
			r.fail("a quota of %q follows one of %q: not sorted", q.User, last.User)
		case math.IsNaN(rule.Value) || math.IsInf(rule.Value, 0):
			r.fail("a quota is %f", rule.Value)
		}
		a.Quotas[q], last = rule, q
	}
}

func (r *stateReader) name(what string) (kafkawire.NameKind, string) {
	kind := kafkawire.NameAbsent
	if b := r.bytes("kind of a "+what, 1); b != nil {
		kind = kafkawire.NameKind(b[0])
	}
	return kind, r.string(what)
}

func (r *stateReader) rule(a *Access, seen map[uint64]bool) Rule {
	rule := Rule{Revision: r.number("revision of a rule", a.Revision), Deleted: r.flag("end of a rule")}
	if seen[rule.Revision] || rule.Revision == 0 {
		r.fail("revision %d of a rule is 0 or used twice", rule.Revision)
	}
	seen[rule.Revision] = true
	if rule.Deleted {
		a.deleted++
	}
	return rule
}
