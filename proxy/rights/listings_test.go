package rights

import (
	"context"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
)

// auditedBroker holds the topics mine and theirs. Like Kafka, it logs a denial for each resource that a request names.
type auditedBroker struct {
	granted []string // topics and groups, or "*" for a super user
	denials []string
}

func (b *auditedBroker) allows(name string) bool {
	return slices.Contains(b.granted, name) || slices.Contains(b.granted, "*")
}

func (b *auditedBroker) check(name string, denial *kerr.Error) int16 {
	if b.allows(name) {
		return 0
	}
	b.denials = append(b.denials, name)
	return denial.Code
}

func (*auditedBroker) NoteBroker(error) {}

func (b *auditedBroker) Probe(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.MetadataRequest:
		return b.metadata(req), nil
	case *kmsg.DescribeGroupsRequest:
		resp := new(kmsg.DescribeGroupsResponse)
		for _, g := range req.Groups {
			resp.Groups = append(resp.Groups, kmsg.DescribeGroupsResponseGroup{Group: g, ErrorCode: b.check(g, kerr.GroupAuthorizationFailed)})
		}
		return resp, nil
	}
	return &kmsg.CreateDelegationTokenResponse{ErrorCode: kerr.InvalidPrincipalType.Code, PrincipalType: "User", PrincipalName: "alice"}, nil
}

func (b *auditedBroker) metadata(req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	resp := new(kmsg.MetadataResponse)
	if req.IncludeClusterAuthorizedOperations && b.check(ClusterName, kerr.ClusterAuthorizationFailed) == 0 {
		resp.AuthorizedOperations = AllOfCluster
	}
	for _, name := range []string{"mine", "theirs"} {
		if req.Topics == nil && b.allows(name) {
			resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{Topic: &name, AuthorizedOperations: AllOfTopic})
		}
	}
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{Topic: t.Topic, AuthorizedOperations: AllOfTopic,
			ErrorCode: b.check(*t.Topic, kerr.TopicAuthorizationFailed)})
	}
	return resp
}

func TestListingsCauseNoDenials(t *testing.T) {
	var acls []kafkawire.ACL
	for name, kind := range map[string]kmsg.ACLResourceType{"mine": kmsg.ACLResourceTypeTopic, "my-": kmsg.ACLResourceTypeGroup} {
		acls = append(acls, kafkawire.ACL{Resource: int8(kind), Name: name, Pattern: int8(kmsg.ACLResourcePatternTypePrefixed),
			Principal: "User:alice", Host: "*", Operation: int8(kmsg.ACLOperationRead), Permission: int8(kmsg.ACLPermissionTypeAllow)})
	}
	topics := []string{"mine", "theirs", "mine-elsewhere", "theirs-elsewhere"}
	groups := []string{"my-group", "their-group"}
	byACLs := []string{"mine", "mine-elsewhere", "my-group"}
	for _, tc := range []struct {
		name               string
		standard, everyone bool
		granted, denials   []string
	}{
		{name: "by ACLs", standard: true, granted: byACLs},
		{name: "allow.everyone.if.no.acl.found is false", standard: true, everyone: true, granted: byACLs},
		{name: "a super user", standard: true, granted: []string{"*"}},
		{name: "another authorizer grants without ACLs", granted: []string{"mine", "theirs-elsewhere", "their-group"},
			denials: []string{"mine-elsewhere", ClusterName, "my-group"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := &auditedBroker{granted: tc.granted}
			c := Checker{Broker: b, Authorizes: true, Client: &Client{
				HostRules: func(context.Context) *hostrules.Rules { return hostrules.New(acls) },
				Offered:   func(kmsg.Key) bool { return true },
				Local: LocalBroker{
					Topics:     func(context.Context) map[string]bool { return map[string]bool{"mine": true, "theirs": true} },
					Authorizer: func() (bool, bool) { return tc.standard, tc.everyone },
				}}}
			ofTopics := c.ListedTopics(t.Context(), topics)
			ofGroups, err := c.ListedGroups(t.Context(), groups)
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range slices.Concat(topics, groups) {
				d := ofTopics.May(Describe, name)
				if slices.Contains(groups, name) {
					d = ofGroups.Of(name)
				}
				if d.Yes() != b.allows(name) || d.Unknown() != nil {
					t.Errorf("%s: %+v", name, d)
				}
			}
			if !slices.Equal(b.denials, tc.denials) {
				t.Errorf("the broker logged denials of %q, want %q", b.denials, tc.denials)
			}
		})
	}
}
