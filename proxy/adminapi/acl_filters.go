package adminapi

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

type aclFilter = kmsg.DeleteACLsRequestFilter

func filterProblem(f *aclFilter) *proxy.KafkaError {
	knownResource := f.ResourceType > kmsg.ACLResourceTypeUnknown && f.ResourceType <= lastACLResource
	knownPattern := f.ResourcePatternType > kmsg.ACLResourcePatternTypeUnknown && f.ResourcePatternType <= kmsg.ACLResourcePatternTypePrefixed
	knownOperation := f.Operation > kmsg.ACLOperationUnknown && f.Operation <= lastACLOperation
	knownPermission := f.PermissionType > kmsg.ACLPermissionTypeUnknown && f.PermissionType <= kmsg.ACLPermissionTypeAllow
	if !knownResource || !knownPattern || !knownOperation || !knownPermission {
		return proxy.Errorf(kerr.InvalidRequest, "The filter has a kind, an operation or a permission that is not known here")
	}
	return nil
}

// matches reports whether a filter selects an ACL (AclBindingFilter.matches).
func matches(f *aclFilter, acl *kafkawire.ACL) bool {
	return (f.ResourceType == kmsg.ACLResourceTypeAny || int8(f.ResourceType) == acl.Resource) &&
		(f.Operation == kmsg.ACLOperationAny || int8(f.Operation) == acl.Operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || int8(f.PermissionType) == acl.Permission) &&
		(f.Principal == nil || *f.Principal == acl.Principal) &&
		(f.Host == nil || *f.Host == acl.Host) &&
		matchesResource(f, acl)
}

// matchesResource follows ResourcePatternFilter.matches: MATCH stands for every pattern
// that applies to a resource of the name.
func matchesResource(f *aclFilter, acl *kafkawire.ACL) bool {
	pattern := kmsg.ACLResourcePatternType(acl.Pattern)
	anyPattern := f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny
	match := f.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch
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

// coveringFilter returns a filter that matches at least the ACLs that any of the filters matches. It has the conditions that
// all of them share. There must be a filter.
func coveringFilter(filters []*aclFilter) *aclFilter {
	all := *filters[0]
	for _, f := range filters[1:] {
		if f.ResourceType != all.ResourceType {
			all.ResourceType = kmsg.ACLResourceTypeAny
		}
		if f.ResourcePatternType != all.ResourcePatternType {
			all.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
			all.ResourceName = nil // MATCH also selects ACLs with other names
		}
		if f.Operation != all.Operation {
			all.Operation = kmsg.ACLOperationAny
		}
		if f.PermissionType != all.PermissionType {
			all.PermissionType = kmsg.ACLPermissionTypeAny
		}
		all.ResourceName = sharedName(all.ResourceName, f.ResourceName)
		all.Principal = sharedName(all.Principal, f.Principal)
		all.Host = sharedName(all.Host, f.Host)
	}
	return &all
}

// sharedName returns nil, which matches every name, unless both names are given and equal.
func sharedName(a, b *string) *string {
	if a == nil || b == nil || *a != *b {
		return nil
	}
	return a
}

// aclIndex finds the matches of a filter that names a resource or a principal without a search of all ACLs.
type aclIndex struct {
	all           []*kafkawire.ACL
	byName        map[string][]*kafkawire.ACL
	byPrincipal   map[string][]*kafkawire.ACL
	prefixLengths []int // of the names of prefixed ACLs, ascending
}

func newACLIndex(acls []kafkawire.ACL) *aclIndex {
	x := &aclIndex{byName: make(map[string][]*kafkawire.ACL), byPrincipal: make(map[string][]*kafkawire.ACL)}
	for i := range acls {
		acl := &acls[i]
		x.all = append(x.all, acl)
		x.byName[acl.Name] = append(x.byName[acl.Name], acl)
		x.byPrincipal[acl.Principal] = append(x.byPrincipal[acl.Principal], acl)
		if acl.Pattern == int8(kmsg.ACLResourcePatternTypePrefixed) {
			x.prefixLengths = append(x.prefixLengths, len(acl.Name))
		}
	}
	slices.Sort(x.prefixLengths)
	x.prefixLengths = slices.Compact(x.prefixLengths)
	return x
}

func (x *aclIndex) find(f *aclFilter) (found []kafkawire.ACL) {
	for _, list := range x.candidates(f) {
		for _, acl := range list {
			if matches(f, acl) {
				found = append(found, *acl)
			}
		}
	}
	return found
}

// candidates returns disjoint lists that have all matches of a filter: the ACLs of its resource, or those of its principal if
// they are fewer.
func (x *aclIndex) candidates(f *aclFilter) [][]*kafkawire.ACL {
	ofPrincipal := x.all
	if f.Principal != nil {
		ofPrincipal = x.byPrincipal[*f.Principal]
	}
	if f.ResourceName == nil {
		return [][]*kafkawire.ACL{ofPrincipal}
	}

	var ofResource [][]*kafkawire.ACL
	count := 0
	for _, name := range x.namesFor(*f.ResourceName, f.ResourcePatternType) {
		ofResource = append(ofResource, x.byName[name])
		count += len(x.byName[name])
	}
	if len(ofPrincipal) < count {
		return [][]*kafkawire.ACL{ofPrincipal}
	}
	return ofResource
}

// namesFor returns the distinct names that an ACL can have if it matches a filter's resource.
func (x *aclIndex) namesFor(resource string, pattern kmsg.ACLResourcePatternType) []string {
	names := []string{resource}
	if pattern != kmsg.ACLResourcePatternTypeMatch {
		return names
	}
	for _, n := range x.prefixLengths {
		if n < len(resource) {
			names = append(names, resource[:n])
		}
	}
	if !slices.Contains(names, "*") {
		names = append(names, "*")
	}
	return names
}
