package rights

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/kafkawire"
)

// auditedBroker holds the topics mine and theirs. Like Kafka, it logs a denial for each resource that a request names.
type auditedBroker struct {
	granted  []string // topics and groups, or "*" for a super user
	denials  []string
	listings int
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
	if req.Topics == nil {
		b.listings++
	}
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
					Topics:     func(context.Context, time.Time) map[string]bool { return map[string]bool{"mine": true, "theirs": true} },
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

// listingNode is a node whose broker has allow.everyone.if.no.acl.found in its file, and an ACL on every topic.
type listingNode struct {
	rules           *hostrules.Rules
	reads           int
	deniesByDefault bool
}

func newListingNode() *listingNode {
	var acls []kafkawire.ACL
	for name, principal := range map[string]string{"mine": "User:alice", "theirs": "User:bob"} {
		acls = append(acls, kafkawire.ACL{Resource: int8(kmsg.ACLResourceTypeTopic), Name: name, Pattern: int8(kmsg.ACLResourcePatternTypeLiteral),
			Principal: principal, Host: "*", Operation: int8(kmsg.ACLOperationAll), Permission: int8(kmsg.ACLPermissionTypeAllow)})
	}
	return &listingNode{rules: hostrules.New(acls)}
}

func (n *listingNode) connect(b *auditedBroker) Checker {
	return Checker{Broker: b, Authorizes: true, Client: &Client{
		HostRules: func(context.Context) *hostrules.Rules { return n.rules },
		Offered:   func(kmsg.Key) bool { return true },
		Local: LocalBroker{
			Topics: func(context.Context, time.Time) map[string]bool {
				n.reads++
				return map[string]bool{"mine": true, "theirs": true}
			},
			Authorizer:        func() (bool, bool) { return true, !n.deniesByDefault },
			NoteDenyByDefault: func() { n.deniesByDefault = true },
		}}}
}

func TestListingIsCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newListingNode(), &auditedBroker{granted: []string{"mine"}}
		c := n.connect(b)
		shown := func() bool {
			return c.ListedTopics(t.Context(), []string{"mine", "theirs"}).May(Describe, "mine").Yes()
		}
		for range 10 {
			if !shown() || b.listings != 1 || n.reads != 2 {
				t.Fatalf("%d listings of the client and %d of the node, want 1 and 2 that show the topic", b.listings, n.reads)
			}
		}

		b.granted = nil
		<-time.After(Lifetime)
		if shown() {
			t.Error("a revoked right outlasts Lifetime")
		}
		b.granted, n.rules = []string{"mine"}, newListingNode().rules
		if !shown() {
			t.Error("a listing outlasts a change of the ACLs")
		}
	})
}

func TestRightOnTheClusterSparesTheListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newListingNode(), &auditedBroker{granted: []string{"*"}}
		c := n.connect(b)
		c.DescribeCluster(t.Context())
		if ds, err := c.ListedGroups(t.Context(), []string{"g"}); !ds.Of("g").Yes() || b.listings+n.reads != 0 {
			t.Errorf("%+v, %v after %d listings", ds, err, b.listings+n.reads)
		}
	})
}

func TestOneDenialProvesTheDefault(t *testing.T) {
	for name, list := range map[string]func(Checker){
		"groups": func(c Checker) { _, _ = c.ListedGroups(t.Context(), []string{"g1", "g2"}) },
		"topics": func(c Checker) { c.ListedTopics(t.Context(), []string{"mine", "elsewhere"}) },
	} {
		n, b := newListingNode(), &auditedBroker{granted: []string{"mine"}}
		for range 10 {
			list(n.connect(b))
		}
		if len(b.denials) != 1 {
			t.Errorf("ten listings of %s caused the denials %q, want one", name, b.denials)
		}
	}
}
