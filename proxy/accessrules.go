package proxy

import (
	"context"

	"lockstep/kafkawire"
)

// AccessRules changes the cluster's ACLs, quotas and SCRAM users, through any node. Every broker enforces them.
type AccessRules interface {
	// CreateACLs adds ACLs and returns when this node's broker has them.
	CreateACLs(ctx context.Context, acls []kafkawire.ACL) error

	// DeleteACLs deletes, on every broker, the matching replicated ACLs and the ACLs in the argument brokers (the matches found
	// on the local broker). It returns the deleted ACLs once the local broker has applied the deletion.
	DeleteACLs(ctx context.Context, match func(kafkawire.ACL) bool, brokers []kafkawire.ACL) ([]kafkawire.ACL, error)

	// AlterQuotas makes changes, in order, and returns when this node's broker has them.
	AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange) error

	// AlterUsers makes changes, at most one per user. It returns the outcome of each when this node's broker has them.
	AlterUsers(ctx context.Context, changes []kafkawire.UserChange) []*KafkaError
}
