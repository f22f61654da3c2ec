package adminapi

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Filters match as Kafka's do.
func TestACLFilters(t *testing.T) {
	literal := kafkawire.ACL{Resource: 2, Name: "orders", Pattern: 3, Principal: "User:u", Host: "h", Operation: 3, Permission: 3}
	all, prefixed := literal, literal
	all.Name = "*"
	prefixed.Name, prefixed.Pattern = "ord", 4
	text := func(s string) *string { return &s }
	for what, tc := range map[string]struct {
		edit                   func(*kmsg.DeleteACLsRequestFilter)
		literal, all, prefixed bool
	}{
		"any":                {func(*kmsg.DeleteACLsRequestFilter) {}, true, true, true},
		"any, named":         {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceName = text("orders") }, true, false, false},
		"any, named short":   {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceName = text("ord") }, false, false, true},
		"literal":            {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType = 3 }, true, true, false},
		"prefixed":           {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType = 4 }, false, false, true},
		"prefixed, longer":   {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType, f.ResourceName = 4, text("orders") }, false, false, false},
		"match":              {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType, f.ResourceName = 2, text("orders") }, true, true, true},
		"match another":      {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType, f.ResourceName = 2, text("or") }, false, true, false},
		"match without name": {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourcePatternType = 2 }, true, true, true},
		"groups":             {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceType = 3 }, false, false, false},
		"topics":             {func(f *kmsg.DeleteACLsRequestFilter) { f.ResourceType = 2 }, true, true, true},
		"another's":          {func(f *kmsg.DeleteACLsRequestFilter) { f.Principal = text("User:v") }, false, false, false},
		"from elsewhere":     {func(f *kmsg.DeleteACLsRequestFilter) { f.Host = text("*") }, false, false, false},
		"to write":           {func(f *kmsg.DeleteACLsRequestFilter) { f.Operation = 4 }, false, false, false},
		"denied":             {func(f *kmsg.DeleteACLsRequestFilter) { f.PermissionType = 2 }, false, false, false},
		"just this": {func(f *kmsg.DeleteACLsRequestFilter) {
			f.ResourceType, f.ResourceName, f.ResourcePatternType, f.Principal, f.Host, f.Operation, f.PermissionType = 2, text("orders"), 3, text("User:u"), text("h"), 3, 3
		}, true, false, false},
	} {
		f := anyACL()
		tc.edit(&f)
		if a, b, c := matches(&f, &literal), matches(&f, &all), matches(&f, &prefixed); a != tc.literal || b != tc.all || c != tc.prefixed {
			t.Errorf("%s: literal %t, all %t, prefixed %t", what, a, b, c)
		}
	}
}

func anyACL() kmsg.DeleteACLsRequestFilter {
	f := kmsg.NewDeleteACLsRequestFilter()
	f.ResourceType, f.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	f.Operation, f.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	return f
}

// The covering filter and the index only save work: each filter finds what a search of all ACLs finds.
func TestFiltersFindTheSameWithoutASearchOfAllACLs(t *testing.T) {
	names := []string{"*", "*a", "a", "ab", "abc", "b"}
	principals := []string{"User:u", "User:v"}
	hosts := []string{"*", "h"}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(from []string) string { return from[random.IntN(len(from))] }
	optional := func(from []string) *string {
		if random.IntN(3) == 0 {
			return nil
		}
		return new(pick(from))
	}
	between := func(low, high int) int8 { return int8(low + random.IntN(high-low+1)) }

	var acls []kafkawire.ACL
	for range 300 {
		acls = append(acls, kafkawire.ACL{Resource: between(2, 3), Name: pick(names), Pattern: between(3, 4),
			Principal: pick(principals), Host: pick(hosts), Operation: between(2, 3), Permission: between(2, 3)})
	}
	acls = distinctACLs(acls)

	for range 3000 {
		filters := make([]*aclFilter, between(1, 3))
		for i := range filters {
			filters[i] = &aclFilter{ResourceType: kmsg.ACLResourceType(between(1, 3)), ResourceName: optional(names),
				ResourcePatternType: kmsg.ACLResourcePatternType(between(1, 4)), Principal: optional(principals), Host: optional(hosts),
				Operation: kmsg.ACLOperation(between(1, 3)), PermissionType: kmsg.ACLPermissionType(between(1, 3))}
		}
		index := newACLIndex(searchAll(acls, coveringFilter(filters)))
		for _, f := range filters {
			got := index.find(f)
			want := searchAll(acls, f)
			if len(got) != len(want) || slices.ContainsFunc(want, func(acl kafkawire.ACL) bool { return !slices.Contains(got, acl) }) {
				t.Fatalf("found %v, want %v", got, want)
			}
		}
	}
}

func searchAll(acls []kafkawire.ACL, f *aclFilter) []kafkawire.ACL {
	return slices.DeleteFunc(slices.Clone(acls), func(acl kafkawire.ACL) bool { return !matches(f, &acl) })
}

func TestAFilterWithANameLooksAtFewACLs(t *testing.T) {
	var acls []kafkawire.ACL
	for i := range 1000 {
		acls = append(acls, kafkawire.ACL{Name: fmt.Sprint("t", i), Pattern: 4, Principal: "User:all"},
			kafkawire.ACL{Name: "shared", Pattern: 3, Principal: fmt.Sprint("User:", i)})
	}
	index := newACLIndex(acls)
	for what, tc := range map[string]struct {
		filter aclFilter
		want   int
	}{
		"a resource":             {aclFilter{ResourceName: new("t123"), Principal: new("User:all")}, 1},
		"a resource with MATCH":  {aclFilter{ResourceName: new("t123"), ResourcePatternType: kmsg.ACLResourcePatternTypeMatch}, 3},
		"a principal":            {aclFilter{Principal: new("User:7")}, 1},
		"a much shared resource": {aclFilter{ResourceName: new("shared"), Principal: new("User:7")}, 1},
	} {
		if got := len(slices.Concat(index.candidates(&tc.filter)...)); got != tc.want {
			t.Errorf("%s: %d candidates, want %d", what, got, tc.want)
		}
	}
}
