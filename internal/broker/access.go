package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// accessPerRequest is how many ACLs, quotas or users one request changes. Kafka's controller refuses a request that makes more
// than 10,000 metadata records, and serves nothing else while it searches all its ACLs for each one that is deleted.
const accessPerRequest = 500

// ErrNoAuthorizer is returned when the broker has no authorizer, and so no ACLs.
var ErrNoAuthorizer = errors.New("the broker has no authorizer")

// Names of entity types (ClientQuotaEntity).
const (
	entityUser     = "user"
	entityClientID = "client-id"
)

// ACLs returns every ACL of the broker, or ErrNoAuthorizer.
func (a *Admin) ACLs(ctx context.Context) ([]kafkawire.ACL, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType = kmsg.ACLResourceTypeAny
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation = kmsg.ACLOperationAny
	req.PermissionType = kmsg.ACLPermissionTypeAny
	return a.describeACLs(ctx, req)
}

func (a *Admin) describeACLs(ctx context.Context, req *kmsg.DescribeACLsRequest) ([]kafkawire.ACL, error) {
	resp, err := req.RequestWith(ctx, a.caller)
	if err == nil {
		err = aclError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("list the broker's ACLs: %w", err)
	}
	return kafkawire.DescribedACLs(resp), nil
}

func aclError(code int16, message *string) error {
	if code == kerr.SecurityDisabled.Code {
		return ErrNoAuthorizer
	}
	return codeError(code, message)
}

// CreateACLs adds ACLs. An ACL that exists is success. If the broker refuses one,
// CreateACLs passes it to refused and goes on with the others.
func (a *Admin) CreateACLs(ctx context.Context, acls []kafkawire.ACL, refused func(kafkawire.ACL, error)) error {
	for part := range slices.Chunk(acls, accessPerRequest) {
		req := kmsg.NewPtrCreateACLsRequest()
		for _, acl := range part {
			req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceType(acl.Resource), ResourceName: acl.Name, ResourcePatternType: kmsg.ACLResourcePatternType(acl.Pattern),
				Principal: acl.Principal, Host: acl.Host, Operation: kmsg.ACLOperation(acl.Operation), PermissionType: kmsg.ACLPermissionType(acl.Permission)})
		}
		resp, err := req.RequestWith(ctx, a.caller)
		if err != nil {
			return fmt.Errorf("create %d ACLs: %w", len(part), err)
		}
		if len(resp.Results) != len(part) {
			return fmt.Errorf("create %d ACLs: %w: %d results", len(part), ErrMalformed, len(resp.Results))
		}
		for i, r := range resp.Results {
			if err := reportRefused(part[i], aclError(r.ErrorCode, r.ErrorMessage), refused); err != nil {
				return fmt.Errorf("create ACLs: %w", err)
			}
		}
	}
	return nil
}

// reportRefused passes a permanent error of the broker to refused, and returns any
// other error.
func reportRefused[T any](what T, err error, refused func(T, error)) error {
	if code, ok := errors.AsType[*CodeError](err); !ok || code.Retriable() {
		return err
	}
	refused(what, err)
	return nil
}

// Quotas returns every quota of users and client ids that the broker has.
func (a *Admin) Quotas(ctx context.Context) (map[kafkawire.Quota]float64, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest() // no component: all
	resp, err := req.RequestWith(ctx, a.caller)
	if err == nil {
		err = codeError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("list the broker's quotas: %w", err)
	}
	quotas := make(map[kafkawire.Quota]float64)
	for _, e := range resp.Entries {
		var q kafkawire.Quota
		for _, part := range e.Entity {
			addEntity(&q, part.Type, part.Name)
		}
		if q.UserIs == kafkawire.NameAbsent && q.ClientIs == kafkawire.NameAbsent {
			continue // the entity is an IP address
		}
		for _, v := range e.Values {
			q.Key = v.Key
			quotas[q] = v.Value
		}
	}
	return quotas, nil
}

// AlterQuotas makes changes, all changes of an entity together. If the broker
// refuses an entity's changes, AlterQuotas passes the entity to refused.
func (a *Admin) AlterQuotas(ctx context.Context, changes []kafkawire.QuotaChange, refused func(kafkawire.Quota, error)) error {
	for part := range slices.Chunk(changes, accessPerRequest) {
		positions := make(map[kafkawire.Quota]int) // of the entities in entries
		var entries []kmsg.AlterClientQuotasRequestEntry
		for _, c := range part {
			entity := c.Quota
			entity.Key = ""
			i, known := positions[entity]
			if !known {
				i = len(entries)
				positions[entity] = i
				entries = append(entries, quotaEntry(entity))
			}
			entries[i].Ops = append(entries[i].Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: c.Quota.Key, Value: c.Value, Remove: c.Delete})
		}
		req := kmsg.AlterClientQuotasRequest{Entries: entries}
		resp, err := req.RequestWith(ctx, a.caller)
		if err != nil {
			return fmt.Errorf("alter quotas of %d entities: %w", len(entries), err)
		}
		for _, e := range resp.Entries {
			entity := kafkawire.Quota{}
			for _, p := range e.Entity {
				addEntity(&entity, p.Type, p.Name)
			}
			if err := reportRefused(entity, codeError(e.ErrorCode, e.ErrorMessage), refused); err != nil {
				return fmt.Errorf("alter quotas: %w", err)
			}
		}
	}
	return nil
}

// addEntity sets one part of the quota's entity. A nil name stands for the default.
func addEntity(q *kafkawire.Quota, kind string, name *string) {
	is := kafkawire.NameDefault
	given := ""
	if name != nil {
		is = kafkawire.NameGiven
		given = *name
	}
	switch kind {
	case entityUser:
		q.UserIs = is
		q.User = given
	case entityClientID:
		q.ClientIs = is
		q.Client = given
	}
}

func quotaEntry(q kafkawire.Quota) kmsg.AlterClientQuotasRequestEntry {
	e := kmsg.NewAlterClientQuotasRequestEntry()
	add := func(kind string, is kafkawire.NameKind, name string) {
		if is == kafkawire.NameAbsent {
			return
		}
		part := kmsg.AlterClientQuotasRequestEntryEntity{Type: kind}
		if is == kafkawire.NameGiven {
			part.Name = &name
		}
		e.Entity = append(e.Entity, part)
	}
	add(entityUser, q.UserIs, q.User)
	add(entityClientID, q.ClientIs, q.Client)
	return e
}
