package proxy

import (
	"context"

	"lockstep/kafkawire"
)

// AccessRules changes the cluster's ACLs, quotas and SCRAM users, through any node. Every broker enforces them.
type AccessRules interface {
	// CreateACLs adds ACLs and returns when this node's broker has them.
	CreateACLs(ctx context.Context, acls []kafkawire.ACL) error

	// ACLs returns the replicated ACLs that match, with every change that any node acknowledged before the call. match must be
	// fast, because the catalog is locked meanwhile.
	ACLs(ctx context.Context, match func(kafkawire.ACL) bool) ([]kafkawire.ACL, error)

	// DeleteACLs deletes ACLs on every broker, also if they are not replicated. It returns when this node's broker has done so.
	DeleteACLs(ctx context.Context, acls []kafkawire.ACL) error

	// AlterQuotas makes changes, in order, and returns when this node's broker has them.
	AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange) error

	// AlterUsers makes changes, at most one per user. It returns the outcome of each when this node's broker has them.
	AlterUsers(ctx context.Context, changes []kafkawire.UserChange) []*KafkaError
}
