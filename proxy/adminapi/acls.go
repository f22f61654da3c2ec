package adminapi

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// CreateAcls 1 to 3 and DeleteAcls 1 to 3. The broker serves DescribeAcls.
//
// The catalog holds the ACLs, and every broker enforces them. Deviation from Kafka: a matching ACL that was set directly on the
// local broker is deleted too, but one set only on another broker is not found. ACLs that name a host are rejected unless the
// node can enforce them (package hostrules).

func describeACLs(r *client.Request, req *kmsg.DescribeACLsRequest) (kmsg.Response, error) {
	return client.PassThrough(r, req, rights.Describe)
}

// createACLs follows AclApis.handleCreateAcls and AclControlManager.validateNewAcl.
func createACLs(r *client.Request, req *kmsg.CreateACLsRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context, client.ChangeTimeout)
	defer cancel()
	denied := r.May().AlterACLs(ctx).Problem()
	if err := r.CloseIfBrokerDown(denied); err != nil {
		return nil, err
	}
	problems := make([]*proxy.KafkaError, len(req.Creations))
	var acls []kafkawire.ACL
	for i, c := range req.Creations {
		acl := kafkawire.ACL{Resource: int8(c.ResourceType), Name: c.ResourceName, Pattern: int8(c.ResourcePatternType),
			Principal: c.Principal, Host: c.Host, Operation: int8(c.Operation), Permission: int8(c.PermissionType)}
		problems[i] = cmp.Or(denied, aclProblem(&acl))
		if problems[i] == nil {
			acls = append(acls, acl)
		}
	}
	var failed *proxy.KafkaError
	if len(acls) > 0 {
		failed = proxy.AsKafkaError(r.Cluster.CreateACLs(ctx, acls))
	}
	resp := kmsg.NewPtrCreateACLsResponse()
	for _, p := range problems {
		result := kmsg.NewCreateACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = cmp.Or(p, failed).Wire()
		resp.Results = append(resp.Results, result)
	}
	return resp, nil
}

// The limits of one DeleteAcls request. They bound the search, and the response, which has the matches of each filter.
const (
	maxFilters = 10_000
	maxMatches = 100_000
)

var tooManyFilters = proxy.Errorf(kerr.PolicyViolation, "one request may have %d filters, which match %d ACLs together", maxFilters, maxMatches)

// deleteACLs follows AclControlManager.deleteAcls: every filter sees the ACLs from before the request, so several filters may
// report the same ACL.
func deleteACLs(r *client.Request, req *kmsg.DeleteACLsRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context, client.ChangeTimeout)
	defer cancel()
	denied := r.May().AlterACLs(ctx).Problem()
	if err := r.CloseIfBrokerDown(denied); err != nil {
		return nil, err
	}

	problems := make([]*proxy.KafkaError, len(req.Filters))
	var valid []*aclFilter
	for i := range req.Filters {
		problems[i] = cmp.Or(denied, filterProblem(&req.Filters[i]))
		if problems[i] == nil && i >= maxFilters {
			problems[i] = tooManyFilters
		}
		if problems[i] == nil {
			valid = append(valid, &req.Filters[i])
		}
	}
	deleted, failed := deleteMatches(ctx, r, valid)

	resp := kmsg.NewPtrDeleteACLsResponse()
	for i, p := range problems {
		result := kmsg.NewDeleteACLsResponseResult()
		acls, searched := deleted[&req.Filters[i]]
		if !searched {
			result.ErrorCode, result.ErrorMessage = cmp.Or(p, failed, tooManyFilters).Wire()
		}
		for _, acl := range acls {
			result.MatchingACLs = append(result.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: kmsg.ACLResourceType(acl.Resource), ResourceName: acl.Name, ResourcePatternType: kmsg.ACLResourcePatternType(acl.Pattern),
				Principal: acl.Principal, Host: acl.Host, Operation: kmsg.ACLOperation(acl.Operation), PermissionType: kmsg.ACLPermissionType(acl.Permission)})
		}
		resp.Results = append(resp.Results, result)
	}
	return resp, nil
}

// deleteMatches deletes the matches of all filters together, and returns those of each. It leaves out the filters that follow
// maxMatches.
func deleteMatches(ctx context.Context, r *client.Request, filters []*aclFilter) (map[*aclFilter][]kafkawire.ACL, *proxy.KafkaError) {
	if len(filters) == 0 {
		return nil, nil
	}
	covering := coveringFilter(filters)
	ofBroker, p := brokerACLs(ctx, r, covering)
	if p != nil {
		return nil, p
	}
	ofCatalog, err := r.Cluster.ACLs(ctx, func(acl kafkawire.ACL) bool { return matches(covering, &acl) })
	if err != nil {
		return nil, proxy.AsKafkaError(err)
	}

	index := newACLIndex(distinctACLs(slices.Concat(ofBroker, ofCatalog)))
	byFilter := make(map[*aclFilter][]kafkawire.ACL, len(filters))
	var all []kafkawire.ACL
	for _, f := range filters {
		if len(all) > maxMatches {
			break
		}
		if ctx.Err() != nil {
			return nil, proxy.Errorf(kerr.RequestTimedOut, "the search for the ACLs took too long, and none was deleted: send fewer filters")
		}
		byFilter[f] = index.find(f)
		all = append(all, byFilter[f]...)
	}
	if err := r.Cluster.DeleteACLs(ctx, distinctACLs(all)); err != nil {
		return nil, proxy.AsKafkaError(err)
	}
	return byFilter, nil
}

// distinctACLs removes repetitions in place, and keeps the order.
func distinctACLs(acls []kafkawire.ACL) []kafkawire.ACL {
	seen := make(map[kafkawire.ACL]bool)
	return slices.DeleteFunc(acls, func(acl kafkawire.ACL) bool {
		repeated := seen[acl]
		seen[acl] = true
		return repeated
	})
}

// brokerACLs asks the broker which of its ACLs match.
func brokerACLs(ctx context.Context, r *client.Request, f *aclFilter) ([]kafkawire.ACL, *proxy.KafkaError) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.SetVersion(r.Version)
	req.ResourceType = f.ResourceType
	req.ResourceName = f.ResourceName
	req.ResourcePatternType = f.ResourcePatternType
	req.Principal = f.Principal
	req.Host = f.Host
	req.Operation = f.Operation
	req.PermissionType = f.PermissionType
	resp, err := r.AskInternal[*kmsg.DescribeACLsResponse](ctx, req)
	if err != nil {
		r.NoteBroker(err)
		return nil, rights.ErrPermissionsUnknown
	}
	return kafkawire.DescribedACLs(resp), proxy.ReadError(resp.ErrorCode, resp.ErrorMessage)
}

// The highest enum values that every broker knows. A broker that does not know a value treats the whole request as
// malformed.
const (
	lastACLResource  = kmsg.ACLResourceTypeUser
	lastACLOperation = kmsg.ACLOperationDescribeTokens
)

// aclProblem says what is wrong with an ACL to create, or returns nil.
func aclProblem(acl *kafkawire.ACL) *proxy.KafkaError {
	resource := kmsg.ACLResourceType(acl.Resource)
	pattern := kmsg.ACLResourcePatternType(acl.Pattern)
	switch {
	case resource <= kmsg.ACLResourceTypeAny || resource > lastACLResource:
		return proxy.Errorf(kerr.InvalidRequest, "Invalid resourceType %d", acl.Resource)
	case pattern != kmsg.ACLResourcePatternTypeLiteral && pattern != kmsg.ACLResourcePatternTypePrefixed:
		return proxy.Errorf(kerr.InvalidRequest, "Invalid patternType %d", acl.Pattern)
	case acl.Operation <= int8(kmsg.ACLOperationAny) || acl.Operation > int8(lastACLOperation):
		return proxy.Errorf(kerr.InvalidRequest, "Invalid operation %d", acl.Operation)
	case acl.Permission != int8(kmsg.ACLPermissionTypeDeny) && acl.Permission != int8(kmsg.ACLPermissionTypeAllow):
		return proxy.Errorf(kerr.InvalidRequest, "Invalid permissionType %d", acl.Permission)
	case acl.Name == "":
		return proxy.Errorf(kerr.InvalidRequest, "Resource name should not be empty")
	case resource == kmsg.ACLResourceTypeCluster && acl.Name != rights.ClusterName:
		return proxy.Errorf(kerr.InvalidRequest, "The only valid name for the CLUSTER resource is %s", rights.ClusterName)
	case !strings.Contains(acl.Principal, ":"):
		return proxy.Errorf(kerr.InvalidRequest, "Could not parse principal from `%s` (no colon is present separating the principal type from the principal name)", acl.Principal)
	}
	if why := hostrules.Problem(*acl); why != "" {
		return proxy.Errorf(kerr.InvalidRequest, "%s", why)
	}
	return namesProblem(acl.Name, acl.Principal, acl.Host)
}

// maxRuleBytes bounds the names of one ACL or quota, because every node keeps them in
// memory.
const maxRuleBytes = 4096

// namesProblem validates the names of an ACL or a quota. They must be UTF-8, because they are replicated as text.
func namesProblem(names ...string) *proxy.KafkaError {
	size := 0
	for _, name := range names {
		size += len(name)
		if !utf8.ValidString(name) {
			return proxy.Errorf(kerr.InvalidRequest, "a name is not UTF-8")
		}
	}
	if size > maxRuleBytes {
		return proxy.Errorf(kerr.InvalidRequest, "the names have %d bytes together, more than %d", size, maxRuleBytes)
	}
	return nil
}
