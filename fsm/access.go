package fsm

import (
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/access"
	"lockstep/kafkawire"
)

// Aliases of types in package access.
type (
	Access        = access.Access
	Rule          = access.Rule
	EncryptedUser = access.EncryptedUser
	// RestoreAccess needs RestoreLevel.
	RestoreAccess = access.Restore
)

// CreateACLs adds ACLs. Existing ones stay as they are.
type CreateACLs struct {
	ACLs []kafkawire.ACL `json:"acls"`
}

// DeleteACLs deletes ACLs, including ones that only brokers know.
type DeleteACLs struct {
	ACLs []kafkawire.ACL `json:"acls"`
}

// AlterQuotas sets and deletes quotas, in this order.
type AlterQuotas struct {
	Changes []kafkawire.QuotaChange `json:"changes"`
}

// AlterUsers sets and deletes SCRAM users, in this order. It needs IdentityLevel.
type AlterUsers struct {
	Changes []EncryptedUser `json:"changes"`
}

// ForgetRulesLevel is the feature level from which only ForgetDeletedRules forgets a deleted rule. Below it, the oldest are
// forgotten even if a broker still has them.
const ForgetRulesLevel = 14

// ForgetDeletedRules forgets old deletions of ACLs, quotas and users. It needs ForgetRulesLevel.
type ForgetDeletedRules struct {
	UpTo uint64 `json:"up_to"` // a revision that every member's broker has
}

// applyAccess applies the commands of this file, and returns false for any other command.
// The result has the revision with which the change takes effect.
func (c *Catalog) applyAccess(index uint64, args any) (r Result, ok bool) {
	a := c.Access
	before := c.Access.Revision
	var err error
	switch cmd := args.(type) {
	case *CreateACLs:
		err = a.CreateACLs(cmd.ACLs)
	case *DeleteACLs:
		a.DeleteACLs(cmd.ACLs)
	case *AlterQuotas:
		err = a.AlterQuotas(cmd.Changes)
	case *AlterUsers:
		if c.FeatureLevel < IdentityLevel {
			r = rejected(kerr.UnsupportedVersion.Code, "SCRAM users need feature level %d", IdentityLevel)
		} else {
			err = a.AlterUsers(cmd.Changes)
		}
	case *RestoreAccess:
		if c.FeatureLevel < RestoreLevel {
			r = belowRestoreLevel()
		} else {
			err = a.Restore(*cmd)
		}
	case *ForgetDeletedRules:
		if a.ForgetDeleted(cmd.UpTo) {
			c.Version = index
		}
	case *SetAuthorizer:
		r = c.setAuthorizer(cmd)
	default:
		return Result{}, false
	}
	if c.FeatureLevel < ForgetRulesLevel {
		a.ForgetDeleted(math.MaxUint64)
	}
	if errors.Is(err, access.ErrTooMany) {
		r = rejected(kerr.PolicyViolation.Code, "%v", err)
	} else if err != nil {
		r = rejected(kerr.InvalidRequest.Code, "%v", err)
	}
	if a.Revision != before {
		c.Version = index
	}
	r.Revision = a.Revision
	return r, true
}
