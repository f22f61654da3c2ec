package aclsync

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
)

// The node enforces per-host ACLs itself, and can only deny what the broker allows. So its rules must cover every ACL by which
// the broker may wrongly allow a request, from before the broker has that ACL until no connection caches the decision.

// removedACLGrace is how long an ACL that names a host counts after its removal. Connections cache a granted permission
// for 5 s, and the broker needs a moment to apply a deletion.
const removedACLGrace = 7 * time.Second

// hostACLs are the broker's ACLs that name a host, and when each disappeared: zero while it is there.
type hostACLs map[kafkawire.ACL]time.Time

// rules builds the host rules from the broker's acls and the desired ones. reconciled means that the broker has rejected the
// remaining differences.
func (seen hostACLs) rules(acls []kafkawire.ACL, want *fsm.Access, reconciled bool, now time.Time) *hostrules.Rules {
	has := make(map[kafkawire.ACL]bool, len(acls))
	all := make([]kafkawire.ACL, 0, len(acls))
	for _, acl := range acls {
		has[acl] = true
		if hostrules.NamesHost(acl) {
			seen[acl] = time.Time{}
		}
		if reconciled && want.ACLs[acl].Deleted {
			acl = grantingNothing(acl)
		}
		all = append(all, acl)
	}
	for acl, rule := range want.ACLs {
		switch {
		case rule.Deleted || has[acl] || !denies(acl):
		case hostrules.NamesHost(acl):
			all = append(all, acl)
			seen[acl] = time.Time{}
			has[acl] = true
		case reconciled:
			all = append(all, atHost(acl, "0.0.0.0/0"), atHost(acl, "::/0"))
		}
	}
	for acl := range seen {
		if has[acl] {
			continue
		}
		if seen[acl].IsZero() {
			seen[acl] = now
		}
		if now.Sub(seen[acl]) >= removedACLGrace {
			delete(seen, acl)
		} else {
			all = append(all, grantingNothing(acl))
		}
	}
	return hostrules.New(all)
}

// lacksAny reports whether one of the ACLs names a host, and is not in force in the rules.
func (seen hostACLs) lacksAny(acls []kafkawire.ACL) bool {
	return slices.ContainsFunc(acls, func(acl kafkawire.ACL) bool {
		if !hostrules.NamesHost(acl) {
			return false
		}
		removed, known := seen[acl]
		return !known || !removed.IsZero()
	})
}

func denies(acl kafkawire.ACL) bool { return acl.Permission == int8(kmsg.ACLPermissionTypeDeny) }

// grantingNothing turns an ALLOW into one that matches no client, so that the requests it covers need another ALLOW.
func grantingNothing(acl kafkawire.ACL) kafkawire.ACL {
	if denies(acl) {
		return acl
	}
	return atHost(acl, "nowhere")
}

func atHost(acl kafkawire.ACL, host string) kafkawire.ACL {
	acl.Host = host
	return acl
}
