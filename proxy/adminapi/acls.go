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

// Each filter costs a request to the broker and a search of the catalog, and its matches are in the response.
const maxFilters, maxMatches = 10_000, 100_000

var tooManyFilters = proxy.Errorf(kerr.PolicyViolation, "one request may have %d filters, which match %d ACLs together", maxFilters, maxMatches)

func deleteACLs(r *client.Request, req *kmsg.DeleteACLsRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context, client.ChangeTimeout)
	defer cancel()
	denied := r.May().AlterACLs(ctx).Problem()
	if err := r.CloseIfBrokerDown(denied); err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrDeleteACLsResponse()
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	brokers := make([][]kafkawire.ACL, len(req.Filters))
	matched := 0
	for i := range req.Filters { // before any deletion: filters may match the same ACL
		p := cmp.Or(denied, filterProblem(&req.Filters[i]))
		if p == nil && (i >= maxFilters || matched > maxMatches) {
			p = tooManyFilters
		}
		if p == nil {
			brokers[i], p = brokerACLs(ctx, r, &req.Filters[i])
			matched += len(brokers[i])
		}
		resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = p.Wire()
	}
	for i := range resp.Results {
		result := &resp.Results[i]
		if result.ErrorCode != 0 {
			continue
		}
		deleted, err := r.Cluster.DeleteACLs(ctx, func(acl kafkawire.ACL) bool { return matches(&req.Filters[i], &acl) }, brokers[i])
		if result.ErrorCode, result.ErrorMessage = proxy.AsKafkaError(err).Wire(); err != nil {
			continue
		}
		for _, acl := range deleted {
			result.MatchingACLs = append(result.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: kmsg.ACLResourceType(acl.Resource), ResourceName: acl.Name, ResourcePatternType: kmsg.ACLResourcePatternType(acl.Pattern),
				Principal: acl.Principal, Host: acl.Host, Operation: kmsg.ACLOperation(acl.Operation), PermissionType: kmsg.ACLPermissionType(acl.Permission)})
		}
	}
	return resp, nil
}

// brokerACLs asks the broker which of its ACLs match.
func brokerACLs(ctx context.Context, r *client.Request, f *kmsg.DeleteACLsRequestFilter) ([]kafkawire.ACL, *proxy.KafkaError) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.SetVersion(r.Version)
	req.ResourceType, req.ResourceName, req.ResourcePatternType = f.ResourceType, f.ResourceName, f.ResourcePatternType
	req.Principal, req.Host, req.Operation, req.PermissionType = f.Principal, f.Host, f.Operation, f.PermissionType
	resp, err := client.AskInternal[*kmsg.DescribeACLsResponse](ctx, r, req)
	if err != nil {
		r.NoteBroker(err)
		return nil, rights.ErrPermissionsUnknown
	}
	acls := slices.DeleteFunc(kafkawire.DescribedACLs(resp), func(acl kafkawire.ACL) bool { return !matches(f, &acl) })
	return acls, proxy.ReadError(resp.ErrorCode, resp.ErrorMessage)
}

// The highest enum values that every broker knows. A broker that does not know a value treats the whole request as
// malformed.
const (
	lastACLResource  = kmsg.ACLResourceTypeUser
	lastACLOperation = kmsg.ACLOperationDescribeTokens
)

// aclProblem says what is wrong with an ACL to create, or returns nil.
func aclProblem(acl *kafkawire.ACL) *proxy.KafkaError {
	switch resource, pattern := kmsg.ACLResourceType(acl.Resource), kmsg.ACLResourcePatternType(acl.Pattern); {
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

func filterProblem(f *kmsg.DeleteACLsRequestFilter) *proxy.KafkaError {
	if f.ResourceType <= kmsg.ACLResourceTypeUnknown || f.ResourceType > lastACLResource ||
		f.ResourcePatternType <= kmsg.ACLResourcePatternTypeUnknown || f.ResourcePatternType > kmsg.ACLResourcePatternTypePrefixed ||
		f.Operation <= kmsg.ACLOperationUnknown || f.Operation > lastACLOperation ||
		f.PermissionType <= kmsg.ACLPermissionTypeUnknown || f.PermissionType > kmsg.ACLPermissionTypeAllow {
		return proxy.Errorf(kerr.InvalidRequest, "The filter has a kind, an operation or a permission that is not known here")
	}
	return nil
}

// matches reports whether a filter selects an ACL (AclBindingFilter.matches).
func matches(f *kmsg.DeleteACLsRequestFilter, acl *kafkawire.ACL) bool {
	return (f.ResourceType == kmsg.ACLResourceTypeAny || int8(f.ResourceType) == acl.Resource) &&
		(f.Operation == kmsg.ACLOperationAny || int8(f.Operation) == acl.Operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || int8(f.PermissionType) == acl.Permission) &&
		(f.Principal == nil || *f.Principal == acl.Principal) &&
		(f.Host == nil || *f.Host == acl.Host) &&
		matchesResource(f, acl)
}

// matchesResource follows ResourcePatternFilter.matches: MATCH stands for every pattern
// that applies to a resource of the name.
func matchesResource(f *kmsg.DeleteACLsRequestFilter, acl *kafkawire.ACL) bool {
	pattern := kmsg.ACLResourcePatternType(acl.Pattern)
	anyPattern, match := f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny, f.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch
	switch {
	case !anyPattern && !match && f.ResourcePatternType != pattern:
		return false
	case f.ResourceName == nil:
		return true
	case !match:
		return *f.ResourceName == acl.Name
	case pattern == kmsg.ACLResourcePatternTypePrefixed:
		return strings.HasPrefix(*f.ResourceName, acl.Name)
	}
	return *f.ResourceName == acl.Name || acl.Name == "*"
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
