package features

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var accessFeatures = []*Feature{
	{Name: "create-acls", Title: "CreateAcls of #", APIs: keys(kmsg.CreateACLs), Many: 500, Prepare: createACLs},
	{Name: "describe-acls", Title: "DescribeAcls of #", APIs: keys(kmsg.DescribeACLs), Many: 500, Prepare: describeACLs},
	{Name: "delete-acls", Title: "DeleteAcls with # filters", APIs: keys(kmsg.DeleteACLs),
		Goals: map[int]Goal{100: {Must: 2, Goal: 1}, 500: {Must: 2, Goal: 1}}, Prepare: deleteACLs},
	// A cluster holds 20,000 ACLs, quotas and users.
	{Name: "acl-beside", Title: "CreateAcls of one, beside # others", Kind: Beside,
		Goals: map[int]Goal{5000: otherRows}, Largest: 19_900, Prepare: createACLBeside},
	{Name: "alter-users", Title: "AlterUserScramCredentials of # users", APIs: keys(kmsg.AlterUserSCRAMCredentials), Many: 200, Prepare: alterUsers},
	{Name: "describe-users", Title: "DescribeUserScramCredentials of # users", APIs: keys(kmsg.DescribeUserSCRAMCredentials),
		Many: 200, Prepare: describeUsers},
	{Name: "alter-quotas", Title: "AlterClientQuotas of # users", APIs: keys(kmsg.AlterClientQuotas), Many: 200, Prepare: alterQuotas},
	{Name: "describe-quotas", Title: "DescribeClientQuotas of # users", APIs: keys(kmsg.DescribeClientQuotas), Many: 200, Prepare: describeQuotas},
}

// rules are a set of ACLs, users or quotas, with the requests that manage it.
type rules struct {
	*Session
	size           int
	create, remove kmsg.Request
	changed        string // the list in the response to create
	describe       kmsg.Request
	described      string // the list in the response to describe
}

func (r *rules) add() { r.must(wantItems(r.askNext(r.create), r.changed, r.size)) }

func (r *rules) awaitCount(n int) { r.awaitEverywhere(r.describe, hasItems(r.described, n)) }

// establish does not use up a turn, so that the timed requests go to each broker.
func (r *rules) establish() {
	r.askAt(1, r.create)
	r.awaitCount(r.size)
}

func (r *rules) clear() {
	r.askAt(1, r.remove)
	r.awaitCount(0)
}

// adding times the creation of the rules.
func (r *rules) adding() Operation {
	return Operation{Timed: r.add, After: func() {
		r.awaitCount(r.size)
		r.clear()
	}}
}

func (r *rules) describing() Operation {
	r.t.Cleanup(r.clear)
	r.establish()
	return r.repeating(r.inTurn, r.describe, r.described, r.size)
}

func aclFilter(principal string, topic *string) kmsg.DeleteACLsRequestFilter {
	return kmsg.DeleteACLsRequestFilter{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: &principal, Host: new("*"),
		Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}
}

// acls lets a new principal read n topics.
func (s *Session) acls(n int) *rules {
	principal := "User:" + freshName()
	create := &kmsg.CreateACLsRequest{}
	for _, name := range numbered(freshName(), n) {
		create.Creations = append(create.Creations, kmsg.CreateACLsRequestCreation{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: principal, Host: "*",
			Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow})
	}

	return &rules{Session: s, size: n, create: create, changed: "Results", described: "ACLs",
		remove: &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{aclFilter(principal, nil)}},
		describe: &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Principal: &principal, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}
}

func createACLs(s *Session, n int) Operation { return s.acls(n).adding() }

func describeACLs(s *Session, n int) Operation { return s.acls(n).describing() }

func deleteACLs(s *Session, n int) Operation {
	acls := s.acls(n)
	s.t.Cleanup(acls.clear)
	req := &kmsg.DeleteACLsRequest{}
	for _, acl := range acls.create.(*kmsg.CreateACLsRequest).Creations {
		req.Filters = append(req.Filters, aclFilter(acl.Principal, &acl.ResourceName))
	}

	return Operation{
		Before: acls.establish,
		Timed:  func() { s.must(wantItems(s.askNext(req), "MatchingACLs", n)) },
		After:  func() { acls.awaitCount(0) },
	}
}

func createACLBeside(s *Session, n int) Operation {
	const chunk = 5000 // Kafka's controller refuses a request that makes more than 10,000 records
	for ; n > 0; n -= chunk {
		others := s.acls(min(n, chunk))
		s.t.Cleanup(others.clear)
		others.establish()
	}
	return s.acls(1).adding()
}

func (s *Session) users(n int) *rules {
	const sha256 = 1
	create, remove := &kmsg.AlterUserSCRAMCredentialsRequest{}, &kmsg.AlterUserSCRAMCredentialsRequest{}
	for _, name := range numbered(freshName(), n) {
		create.Upsertions = append(create.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: name, Mechanism: sha256, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: bytes.Repeat([]byte{7}, 32)})
		remove.Deletions = append(remove.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: name, Mechanism: sha256})
	}
	return &rules{Session: s, size: n, create: create, remove: remove, changed: "Results",
		describe: &kmsg.DescribeUserSCRAMCredentialsRequest{}, described: "Results"}
}

func alterUsers(s *Session, n int) Operation { return s.users(n).adding() }

func describeUsers(s *Session, n int) Operation { return s.users(n).describing() }

func (s *Session) quotas(n int) *rules {
	users := numbered(freshName(), n)
	change := func(op kmsg.AlterClientQuotasRequestEntryOp) kmsg.Request {
		return &kmsg.AlterClientQuotasRequest{Entries: each(users, func(name string) kmsg.AlterClientQuotasRequestEntry {
			return kmsg.AlterClientQuotasRequestEntry{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &name}},
				Ops: []kmsg.AlterClientQuotasRequestEntryOp{op}}
		})}
	}

	return &rules{Session: s, size: n, changed: "Entries", described: "Entries",
		create: change(kmsg.AlterClientQuotasRequestEntryOp{Key: "producer_byte_rate", Value: 1e9}),
		remove: change(kmsg.AlterClientQuotasRequestEntryOp{Key: "producer_byte_rate", Remove: true}),
		describe: &kmsg.DescribeClientQuotasRequest{Strict: true,
			Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeAny}}}}
}

func alterQuotas(s *Session, n int) Operation { return s.quotas(n).adding() }

func describeQuotas(s *Session, n int) Operation { return s.quotas(n).describing() }
