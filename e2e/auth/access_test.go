//go:build e2e

package auth

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestAccessReplicated alters ACLs and quotas through one proxy, while another
// node is down and while a broker is: in the end all three brokers, asked
// directly, list the same, but for what an operator gave to one of them. Who may
// not is refused. A default quota does not slow down what is committed.
func TestAccessReplicated(t *testing.T) {
	ports := map[int]int{}
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Prepare: func(t *testing.T, n *harness.Node) { harness.Secure(n.Broker, ports[n.ID]) },
		Settings: func(n *harness.Node) []string { // first, then prepare
			ports[n.ID] = harness.FreePort(t)
			return []string{"broker.client_server=" + harness.Loopback(ports[n.ID])}
		},
	})
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	admin, writer := clientAs(c, t, "admin"), clientAs(c, t, "writer")
	via := c.Node(1)
	for _, topic := range []string{"granted", "secret"} {
		if err := harness.CreateAs(ctx, admin, topic); err != nil {
			t.Fatalf("create %s as admin: %v", topic, err)
		}
	}
	operators := aclOn("operators")
	acl(t, ctx, via, operators)
	everybody := harness.QuotaChange("producer_byte_rate", 1000, "user", "")
	byHand := harness.QuotaChange("consumer_byte_rate", 5_000_000, "user", "writer")

	for what, code := range map[string]int16{
		"create ACLs":    codeOf(createACLsAs(ctx, writer, via, aclOn("mine"))),
		"delete ACLs":    codeOf(deleteACLsAs(ctx, writer, via, "granted")),
		"alter quotas":   codeOf(harness.AlterQuotasAs(ctx, writer, via, byHand)),
		"describe ACLs":  describedCode(ctx, writer, via),
		"without a user": describedCode(ctx, anonymousClient(c, t), via),
	} {
		want := kerr.ClusterAuthorizationFailed.Code
		if what == "without a user" {
			want = -1 // the broker hangs up
		}
		if code != want {
			t.Errorf("%s as writer: code %d, want %d", what, code, want)
		}
	}
	if err := createACLsAs(ctx, admin, via, aclOn("granted"), aclOn("passing")); err != nil {
		t.Fatal(err)
	}
	if err := harness.AlterQuotasAs(ctx, admin, via, everybody, byHand, harness.QuotaChange("producer_byte_rate", 1e9, "user", "admin")); err != nil {
		t.Fatal(err)
	}
	brokersList(c, "granted", "passing")
	harness.WaitFor(t, "the right to write", 60*time.Second, func(ctx context.Context) error {
		return harness.SendAs(ctx, writer, "granted", "first")
	})
	if err := harness.SendAs(ctx, writer, "secret", "spy"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("produce to another topic: %v", err)
	}

	// One node misses a creation, a deletion and changes of quotas; after that
	// one broker alone misses a deletion.
	c.KillNode(3)
	if err := createACLsAs(ctx, admin, via, aclOn("later")); err != nil {
		t.Fatal(err)
	}
	if err := deleteACLsAs(ctx, admin, via, "passing"); err != nil {
		t.Fatal(err)
	}
	gone := harness.QuotaChange("consumer_byte_rate", 0, "user", "writer")
	gone.Ops[0].Remove = true
	if err := harness.AlterQuotasAs(ctx, admin, via, gone, harness.QuotaChange("request_percentage", 150.5, "user", "writer", "client-id", "")); err != nil {
		t.Fatal(err)
	}
	c.RestartNode(3)
	c.WaitHealthy()
	brokersList(c, "granted", "later")
	c.Node(2).Broker.Kill9(t)
	if err := deleteACLsAs(ctx, admin, via, "later"); err != nil {
		t.Fatal(err)
	}
	c.Node(2).Broker.Restart(t)
	c.WaitHealthy()
	brokersList(c, "granted")

	// A quota of 1000 bytes a second for all users but this one.
	begin := time.Now()
	for range 10 {
		if err := harness.SendAs(ctx, admin, "secret", strings.Repeat("x", 100_000)); err != nil {
			t.Fatal(err)
		}
	}
	c.WaitBrokersHold(c.Nodes, "secret", map[int32]int64{0: 10})
	took := time.Since(begin).Round(time.Millisecond)
	t.Logf("1 MB under a quota of 1 kB/s for everybody: on every broker after %s", took)
	if took > 15*time.Second {
		t.Errorf("a quota of clients slowed down what is committed: 1 MB took %s", took)
	}

	accessTools(c, ctx, via)
	if err := deleteACLsAs(ctx, admin, via, "operators"); err != nil {
		t.Fatal(err)
	}
	brokersList(c, "granted", "by-tool")
	if got, err := brokerACLs(ctx, via); err != nil || slices.Contains(got, showACL(operators)) {
		t.Errorf("an ACL of this broker only, deleted through its node: %v, %v", got, err)
	}
	c.Verify()
}

// accessTools are Apache Kafka's own.
func accessTools(c *harness.Cluster, ctx context.Context, via *harness.Node) {
	c.T.Helper()
	config := filepath.Join(via.Dir, "admin.properties")
	text := "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n" +
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin";` + "\n"
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		c.T.Fatal(err)
	}
	tool := func(class string, args ...string) string {
		c.T.Helper()
		out, err := harness.Kafka(c.T).Tool(ctx, via.Dir, class, append([]string{"--bootstrap-server", via.KafkaAddr(), "--command-config", config}, args...)...)
		if err != nil {
			c.T.Fatal(err)
		}
		return out
	}
	acls := "org.apache.kafka.tools.AclCommand"
	tool(acls, "--add", "--allow-principal", "User:writer", "--operation", "Write", "--topic", "by-tool")
	if out := tool(acls, "--list", "--topic", "by-tool"); !strings.Contains(out, "principal=User:writer") {
		c.T.Errorf("kafka-acls --list says\n%s", out)
	}
	tool(acls, "--add", "--deny-principal", "User:writer", "--operation", "Read", "--group", "by-tool")
	tool(acls, "--remove", "--force", "--group", "by-tool")
	tool("kafka.admin.ConfigCommand", "--alter", "--entity-type", "clients", "--entity-name", "tool", "--add-config", "consumer_byte_rate=777000")
	if out := tool("kafka.admin.ConfigCommand", "--describe", "--entity-type", "clients", "--entity-name", "tool"); !strings.Contains(out, "777000") {
		c.T.Errorf("kafka-configs --describe says\n%s", out)
	}
	brokersList(c, "granted", "by-tool")
}

// aclOn lets the writer write to a topic.
func aclOn(topic string) kmsg.CreateACLsRequestCreation {
	a := kmsg.NewCreateACLsRequestCreation()
	a.ResourceType, a.ResourceName, a.ResourcePatternType = kmsg.ACLResourceTypeTopic, topic, kmsg.ACLResourcePatternTypeLiteral
	a.Principal, a.Host, a.Operation, a.PermissionType = "User:writer", "*", kmsg.ACLOperationWrite, kmsg.ACLPermissionTypeAllow
	return a
}

func showACL(a kmsg.CreateACLsRequestCreation) string {
	return fmt.Sprint(a.ResourceType, a.ResourceName, a.ResourcePatternType, a.Principal, a.Host, a.Operation, a.PermissionType)
}

func createACLsAs(ctx context.Context, cl *kgo.Client, via *harness.Node, acls ...kmsg.CreateACLsRequestCreation) error {
	req := kmsg.NewPtrCreateACLsRequest()
	req.Creations = acls
	resp, err := harness.Ask[*kmsg.CreateACLsResponse](ctx, cl, via, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return err
		}
	}
	return nil
}

// deleteACLsAs deletes all ACLs on a topic: one.
func deleteACLsAs(ctx context.Context, cl *kgo.Client, via *harness.Node, topic string) error {
	req := kmsg.NewPtrDeleteACLsRequest()
	f := kmsg.NewDeleteACLsRequestFilter()
	f.ResourceType, f.ResourceName, f.ResourcePatternType = kmsg.ACLResourceTypeTopic, &topic, kmsg.ACLResourcePatternTypeLiteral
	f.Operation, f.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	req.Filters = append(req.Filters, f)
	resp, err := harness.Ask[*kmsg.DeleteACLsResponse](ctx, cl, via, req)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Results[0].ErrorCode); err != nil {
		return err
	}
	if n := len(resp.Results[0].MatchingACLs); n != 1 {
		return fmt.Errorf("%d ACLs on %s were deleted, want 1", n, topic)
	}
	return nil
}

// codeOf is Kafka's code of an error, -1 if it is none of Kafka's.
func codeOf(err error) int16 {
	var ke *kerr.Error
	switch {
	case err == nil:
		return 0
	case errors.As(err, &ke):
		return ke.Code
	}
	return -1
}

func describedCode(ctx context.Context, cl *kgo.Client, via *harness.Node) int16 {
	resp, err := harness.Ask[*kmsg.DescribeACLsResponse](ctx, cl, via, harness.AllACLs())
	if err != nil {
		return codeOf(err)
	}
	return resp.ErrorCode
}

// anonymousClient is a client that does not say who it is.
func anonymousClient(c *harness.Cluster, t *testing.T) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.RequestRetries(0))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// brokerACLs asks a node's broker directly, as Lockstep itself.
func brokerACLs(ctx context.Context, n *harness.Node) ([]string, error) {
	resp, err := harness.RawCall[*kmsg.DescribeACLsResponse](ctx, n.Broker.Addr(), harness.AllACLs())
	if err != nil {
		return nil, err
	}
	var out []string
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			out = append(out, fmt.Sprint(r.ResourceType, r.ResourceName, r.ResourcePatternType, a.Principal, a.Host, a.Operation, a.PermissionType))
		}
	}
	slices.Sort(out)
	return out, kerr.ErrorForCode(resp.ErrorCode)
}

// brokerQuotas asks a node's broker directly.
func brokerQuotas(ctx context.Context, n *harness.Node) ([]string, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.SetVersion(1)
	resp, err := harness.RawCall[*kmsg.DescribeClientQuotasResponse](ctx, n.Broker.Addr(), req)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, e := range resp.Entries {
		entity := ""
		for _, p := range e.Entity {
			name := "<default>"
			if p.Name != nil {
				name = *p.Name
			}
			entity += p.Type + "=" + name + " "
		}
		for _, v := range e.Values {
			out = append(out, fmt.Sprint(entity, v.Key, "=", v.Value))
		}
	}
	slices.Sort(out)
	return out, kerr.ErrorForCode(resp.ErrorCode)
}

// brokersList waits until every broker lists the ACLs on these topics and no
// others, but for what an operator gave to it, and the same quotas as the others.
func brokersList(c *harness.Cluster, topics ...string) {
	c.T.Helper()
	var want []string
	for _, topic := range topics {
		want = append(want, showACL(aclOn(topic)))
	}
	slices.Sort(want)
	var quotas []string
	harness.WaitFor(c.T, "the same ACLs and quotas on all brokers", 60*time.Second, func(ctx context.Context) error {
		quotas = nil
		for _, n := range c.Nodes {
			got, err := brokerACLs(ctx, n)
			if err != nil {
				return err
			}
			got = slices.DeleteFunc(got, func(a string) bool { return a == showACL(aclOn("operators")) })
			if !slices.Equal(got, want) {
				return fmt.Errorf("broker of node %d has %q, want %q", n.ID, got, want)
			}
			q, err := brokerQuotas(ctx, n)
			if err != nil {
				return err
			}
			if quotas != nil && !slices.Equal(q, quotas) {
				return fmt.Errorf("broker of node %d has the quotas %q, the one before %q", n.ID, q, quotas)
			}
			if quotas = q; len(q) == 0 {
				return fmt.Errorf("broker of node %d has no quota", n.ID)
			}
		}
		return nil
	})
	c.T.Logf("quotas: %q", quotas)
}
