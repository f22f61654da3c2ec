package proxy

import (
	"context"

	"lockstep/kafkawire"
)

// AccessRules are the ACLs, quotas and SCRAM users that clients set through any node. Every broker enforces
// them.
type AccessRules interface {
	// CreateACLs adds ACLs and returns when this node's broker has them.
	CreateACLs(ctx context.Context, acls []kafkawire.ACL) error

	// DeleteACLs deletes from every broker the catalog's ACLs that match, and also those in brokers, which were found
	// on this node's broker. It returns the deleted ones when this node's broker has deleted them.
	DeleteACLs(ctx context.Context, match func(kafkawire.ACL) bool, brokers []kafkawire.ACL) ([]kafkawire.ACL, error)

	// AlterQuotas makes changes, in order, and returns when this node's broker has them.
	AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange) error

	// AlterUsers makes changes, at most one per user. It returns the outcome of each when this node's broker has them.
	AlterUsers(ctx context.Context, changes []kafkawire.UserChange) []*KafkaError
}
