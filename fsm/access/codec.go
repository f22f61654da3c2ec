package access

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lockstep/fsm/codec"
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
//	           encrypted credential if the user is not deleted
//
// A rule is its revision and a byte, which is 1 if the rule is deleted. A quota that is not
// deleted also has 8 bytes with its value, little-endian.

// The smallest encodings in bytes, by which counts are checked before memory is allocated.
const (
	minACLSize   = 4 + 3 + 2
	minQuotaSize = 2 + 3 + 2
)

// AppendTo appends the section to b.
func (a *Access) AppendTo(b []byte, withUsers bool) []byte {
	b = binary.AppendUvarint(b, a.Revision)
	b = binary.AppendUvarint(b, uint64(len(a.ACLs)))
	for _, acl := range slices.SortedFunc(maps.Keys(a.ACLs), compareACL) {
		b = append(b, byte(acl.Resource), byte(acl.Pattern), byte(acl.Operation), byte(acl.Permission))
		b = codec.AppendString(codec.AppendString(codec.AppendString(b, acl.Name), acl.Principal), acl.Host)
		b = appendRule(b, a.ACLs[acl])
	}
	b = binary.AppendUvarint(b, uint64(len(a.Quotas)))
	for _, q := range slices.SortedFunc(maps.Keys(a.Quotas), compareQuota) {
		b = codec.AppendString(append(b, byte(q.UserIs)), q.User)
		b = codec.AppendString(append(b, byte(q.ClientIs)), q.Client)
		r := a.Quotas[q]
		b = appendRule(codec.AppendString(b, q.Key), r)
		if !r.Deleted {
			b = binary.LittleEndian.AppendUint64(b, math.Float64bits(r.Value))
		}
	}
	if withUsers {
		b = a.appendUsers(b)
	}
	return b
}

func appendRule(b []byte, r Rule) []byte {
	b = binary.AppendUvarint(b, r.Revision)
	if r.Deleted {
		return append(b, 1)
	}
	return append(b, 0)
}

// Read reads what AppendTo wrote.
func Read(r *codec.Reader, withUsers bool) *Access {
	a := New()
	a.Revision = r.Number("revision of the ACLs", math.MaxUint64)
	seen := make(map[uint64]bool)
	readACLs(r, a, seen)
	readQuotas(r, a, seen)
	if withUsers {
		readUsers(r, a, seen)
	}
	if a.RuleCount() > MaxRules {
		r.Fail("%d ACLs, quotas and users, and %d that are gone", a.RuleCount(), a.deleted)
	}
	return a
}

func readACLs(r *codec.Reader, a *Access, seen map[uint64]bool) {
	var last kafkawire.ACL
	for i := range r.Each("ACLs", minACLSize) {
		codes := r.Bytes("ACL", 4)
		if codes == nil {
			return
		}
		acl := kafkawire.ACL{Resource: int8(codes[0]), Pattern: int8(codes[1]), Operation: int8(codes[2]), Permission: int8(codes[3])}
		acl.Name = r.String("resource of an ACL")
		acl.Principal = r.String("principal")
		acl.Host = r.String("host")
		rule := readRule(r, a, seen)
		if i > 0 && compareACL(last, acl) >= 0 {
			r.Fail("the ACL on %q follows that on %q: not sorted", acl.Name, last.Name)
		}
		a.ACLs[acl] = rule
		last = acl
	}
}

func readQuotas(r *codec.Reader, a *Access, seen map[uint64]bool) {
	var last kafkawire.Quota
	for i := range r.Each("quotas", minQuotaSize) {
		var q kafkawire.Quota
		q.UserIs, q.User = readName(r, "user")
		q.ClientIs, q.Client = readName(r, "client id")
		q.Key = r.String("quota")
		rule := readRule(r, a, seen)
		if !rule.Deleted {
			rule.Value = math.Float64frombits(r.Uint64("value of a quota"))
		}
		switch {
		case i > 0 && compareQuota(last, q) >= 0:
			r.Fail("a quota of %q follows one of %q: not sorted", q.User, last.User)
		case math.IsNaN(rule.Value) || math.IsInf(rule.Value, 0):
			r.Fail("a quota is %f", rule.Value)
		}
		a.Quotas[q] = rule
		last = q
	}
}

func readName(r *codec.Reader, what string) (kafkawire.NameKind, string) {
	kind := kafkawire.NameAbsent
	if b := r.Bytes("kind of a "+what, 1); b != nil {
		kind = kafkawire.NameKind(b[0])
	}
	return kind, r.String(what)
}

func readRule(r *codec.Reader, a *Access, seen map[uint64]bool) Rule {
	rule := Rule{Revision: r.Number("revision of a rule", a.Revision), Deleted: r.Flag("end of a rule")}
	if seen[rule.Revision] || rule.Revision == 0 {
		r.Fail("revision %d of a rule is 0 or used twice", rule.Revision)
	}
	seen[rule.Revision] = true
	if rule.Deleted {
		a.deleted++
	}
	return rule
}

// minUserSize is the smallest encoding of a user in bytes.
const minUserSize = 2 + 2

func (a *Access) appendUsers(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(a.Users)))
	for _, u := range slices.SortedFunc(maps.Keys(a.Users), compareUser) {
		r := a.Users[u]
		b = appendRule(append(codec.AppendString(b, u.Name), byte(u.Mechanism)), r)
		if !r.Deleted {
			b = codec.AppendString(b, r.Encrypted)
		}
	}
	return b
}

func readUsers(r *codec.Reader, a *Access, seen map[uint64]bool) {
	var last kafkawire.User
	for i := range r.Each("users", minUserSize) {
		u := kafkawire.User{Name: r.String("user")}
		if b := r.Bytes("mechanism", 1); b != nil {
			u.Mechanism = int8(b[0])
		}
		rule := readRule(r, a, seen)
		if !rule.Deleted {
			rule.Encrypted = r.String("credential")
		}
		if i > 0 && compareUser(last, u) >= 0 {
			r.Fail("user %q follows %q: not sorted", u.Name, last.Name)
		}
		a.Users[u] = rule
		last = u
	}
}
