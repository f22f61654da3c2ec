package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Kafka's controller searches all its ACLs for each filter. A client deletes thousands of ACLs with one filter, and a filter for each
// of them would occupy the controller for a minute, during which the node could authorize nobody. ACLs that differ only in their
// resource's name, or only in their principal, therefore share a filter.
const (
	minSharedFilter = 100
	maxSharedFilter = 9000 // the controller refuses to delete more than 10,000 at once
)

// aclFilter matches the ACLs that equal acl in all other fields than the open one.
type aclFilter struct {
	acl  kafkawire.ACL // its open field is empty
	open openField
}

type openField int

const (
	noOpenField openField = iota
	anyName
	anyPrincipal
)

func filterFor(acl kafkawire.ACL, open openField) aclFilter {
	switch open {
	case anyName:
		acl.Name = ""
	case anyPrincipal:
		acl.Principal = ""
	}
	return aclFilter{acl, open}
}

func (f aclFilter) wire() kmsg.DeleteACLsRequestFilter {
	w := kmsg.DeleteACLsRequestFilter{ResourceType: kmsg.ACLResourceType(f.acl.Resource), ResourcePatternType: kmsg.ACLResourcePatternType(f.acl.Pattern),
		Host: &f.acl.Host, Operation: kmsg.ACLOperation(f.acl.Operation), PermissionType: kmsg.ACLPermissionType(f.acl.Permission)}
	if f.open != anyName {
		w.ResourceName = &f.acl.Name
	}
	if f.open != anyPrincipal {
		w.Principal = &f.acl.Principal
	}
	return w
}

// DeleteACLs removes exactly these ACLs. An ACL that does not exist is success. If
// the broker refuses to remove one, DeleteACLs passes it to refused.
func (a *Admin) DeleteACLs(ctx context.Context, acls []kafkawire.ACL, refused func(kafkawire.ACL, error)) (err error) {
	for _, open := range []openField{anyName, anyPrincipal} {
		if acls, err = a.deleteBySharedFilters(ctx, acls, open); err != nil {
			return err
		}
	}

	for part := range slices.Chunk(acls, accessPerRequest) {
		filters := make([]aclFilter, len(part))
		for i, acl := range part {
			filters[i] = filterFor(acl, noOpenField)
		}
		results, err := a.deleteMatching(ctx, filters...)
		if err != nil {
			return err
		}
		for i, result := range results {
			if err := reportRefused(part[i], result, refused); err != nil {
				return fmt.Errorf("delete ACLs: %w", err)
			}
		}
	}
	return nil
}

// deleteBySharedFilters returns the ACLs that it has not deleted, in their order.
func (a *Admin) deleteBySharedFilters(ctx context.Context, acls []kafkawire.ACL, open openField) ([]kafkawire.ACL, error) {
	sharing := make(map[aclFilter]map[kafkawire.ACL]bool)
	for _, acl := range acls {
		f := filterFor(acl, open)
		if sharing[f] == nil {
			sharing[f] = make(map[kafkawire.ACL]bool)
		}
		sharing[f][acl] = true
	}

	deleted := make(map[aclFilter]bool)
	for f, doomed := range sharing {
		if len(doomed) < minSharedFilter || len(doomed) > maxSharedFilter {
			continue
		}
		var err error
		if deleted[f], err = a.deleteIfNoOtherMatches(ctx, f, doomed); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(slices.Clone(acls), func(acl kafkawire.ACL) bool { return deleted[filterFor(acl, open)] }), nil
}

// deleteIfNoOtherMatches does nothing if the broker has another ACL that the filter matches. It leaves a refusal to the single filters.
func (a *Admin) deleteIfNoOtherMatches(ctx context.Context, f aclFilter, doomed map[kafkawire.ACL]bool) (deleted bool, err error) {
	w := f.wire()
	matching, err := a.describeACLs(ctx, &kmsg.DescribeACLsRequest{ResourceType: w.ResourceType, ResourceName: w.ResourceName,
		ResourcePatternType: w.ResourcePatternType, Principal: w.Principal, Host: w.Host, Operation: w.Operation, PermissionType: w.PermissionType})
	if IsPermanent(err) {
		return false, nil
	}
	if err != nil || slices.ContainsFunc(matching, func(acl kafkawire.ACL) bool { return !doomed[acl] }) {
		return false, err
	}

	results, err := a.deleteMatching(ctx, f)
	return err == nil && results[0] == nil, err
}

// deleteMatching returns the broker's result for each filter.
func (a *Admin) deleteMatching(ctx context.Context, filters ...aclFilter) (results []error, err error) {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, f := range filters {
		req.Filters = append(req.Filters, f.wire())
	}
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return nil, fmt.Errorf("delete ACLs by %d filters: %w", len(filters), err)
	}
	if len(resp.Results) != len(filters) {
		return nil, fmt.Errorf("delete ACLs by %d filters: %w: %d results", len(filters), ErrMalformed, len(resp.Results))
	}

	for _, r := range resp.Results {
		result := aclError(r.ErrorCode, r.ErrorMessage)
		for _, m := range r.MatchingACLs {
			if result == nil {
				result = aclError(m.ErrorCode, m.ErrorMessage)
			}
		}
		results = append(results, result)
	}
	return results, nil
}
