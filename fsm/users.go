package fsm

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
)

// AlterUsers sets and deletes SCRAM users, in this order. It needs IdentityLevel.
type AlterUsers struct {
	Changes []SealedUser `json:"changes"`
}

// SealedUser is a user with its encrypted credential, or without one if it is deleted. The state
// machine does not look into it.
type SealedUser struct {
	User   kafkawire.User `json:"user"`
	Sealed []byte         `json:"sealed,omitempty"`
}

func (c *Catalog) alterUsers(changes []SealedUser) Result {
	if c.FeatureLevel < IdentityLevel {
		return rejected(kerr.UnsupportedVersion.Code, "SCRAM users need feature level %d", IdentityLevel)
	}
	a, added := c.Access, make(map[kafkawire.User]bool)
	for _, u := range changes {
		if r, known := a.Users[u.User]; len(u.Sealed) > 0 && (!known || r.Deleted) {
			added[u.User] = true
		}
	}
	if r, refused := a.checkSize(len(added)); refused {
		return r
	}
	for _, u := range changes {
		setRule(a, a.Users, u.User, Rule{Deleted: len(u.Sealed) == 0, Sealed: string(u.Sealed)})
	}
	return Result{}
}

func compareUser(a, b kafkawire.User) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.Mechanism, b.Mechanism))
}

// minUserSize is the smallest encoding of a user in bytes.
const minUserSize = 2 + 2

func (a *Access) appendUsers(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(a.Users)))
	for _, u := range slices.SortedFunc(maps.Keys(a.Users), compareUser) {
		r := a.Users[u]
		if b = appendRule(append(appendString(b, u.Name), byte(u.Mechanism)), r); !r.Deleted {
			b = appendString(b, r.Sealed)
		}
	}
	return b
}

func (r *stateReader) users(a *Access, seen map[uint64]bool) {
	var last kafkawire.User
	for i := range r.each("users", minUserSize) {
		u := kafkawire.User{Name: r.string("user")}
		if b := r.bytes("mechanism", 1); b != nil {
			u.Mechanism = int8(b[0])
		}
		rule := r.rule(a, seen)
		if !rule.Deleted {
			rule.Sealed = r.string("credential")
		}
		if i > 0 && compareUser(last, u) >= 0 {
			r.fail("user %q follows %q: not sorted", u.Name, last.Name)
		}
		a.Users[u], last = rule, u
	}
}
