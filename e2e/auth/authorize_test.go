//go:build e2e

package auth

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"lockstep/e2e/harness"
)

// TestAuthorization puts Lockstep in front of brokers that authenticate clients
// and have Kafka's own authorizer: a client gets what its ACLs say, and Kafka's
// own errors for the rest, though it is Lockstep that writes.
func TestAuthorization(t *testing.T) {
	ports := map[int]int{}
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Prepare: func(t *testing.T, n *harness.Node) { harness.Secure(n.Broker, ports[n.ID]) },
		Settings: func(n *harness.Node) []string { // first, then prepare
			ports[n.ID] = harness.FreePort(t)
			return []string{"broker.client_server=" + harness.Loopback(ports[n.ID])}
		},
	})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	admin, writer := clientAs(c, t, "admin"), clientAs(c, t, "writer")
	for _, topic := range []string{"granted", "secret"} {
		if err := harness.CreateAs(ctx, admin, topic); err != nil {
			t.Fatalf("create %s as admin: %v", topic, err)
		}
	}
	grant := kmsg.NewCreateACLsRequestCreation()
	grant.ResourceType, grant.ResourceName, grant.ResourcePatternType = kmsg.ACLResourceTypeTopic, "granted", kmsg.ACLResourcePatternTypeLiteral
	grant.Principal, grant.Host, grant.PermissionType = "User:writer", "*", kmsg.ACLPermissionTypeAllow
	grant.Operation = kmsg.ACLOperationWrite
	for _, n := range c.Nodes {
		acl(t, ctx, n, grant)
	}
	harness.WaitFor(t, "the right to write", 60*time.Second, func(ctx context.Context) error {
		return harness.SendAs(ctx, writer, "granted", "first")
	})
	denied := kerr.TopicAuthorizationFailed
	for what, do := range map[string]func() error{
		"produce":           func() error { return harness.SendAs(ctx, writer, "secret", "spy") },
		"create a topic":    func() error { return harness.CreateAs(ctx, writer, "mine") },
		"delete a topic":    func() error { return deleteAs(ctx, writer, "granted") },
		"add partitions":    func() error { return growAs(ctx, writer, "granted", 5) },
		"alter settings":    func() error { return alterAs(ctx, writer, "granted") },
		"describe settings": func() error { return describeAs(ctx, writer, "granted") },
		"delete records":    func() error { return deleteRecordsAs(ctx, writer, "granted", 0) },
	} {
		if err := do(); !errors.Is(err, denied) {
			t.Errorf("%s as writer: %v, want %v", what, err, denied)
		}
	}
	for what, do := range map[string]func() error{
		"alter settings":    func() error { return alterAs(ctx, admin, "granted") },
		"describe settings": func() error { return describeAs(ctx, admin, "granted") },
		"add partitions":    func() error { return growAs(ctx, admin, "granted", 5) },
		"delete records":    func() error { return deleteRecordsAs(ctx, admin, "granted", 0) },
		"produce":           func() error { return harness.SendAs(ctx, admin, "secret", "known") },
	} {
		if err := do(); err != nil {
			t.Errorf("%s as admin: %v", what, err)
		}
	}
	// The broker does not respond to a client that has not authenticated.
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(5)
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = "nobodys", 1, 1
	req.Topics = append(req.Topics, rt)
	if resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, c.Nodes[0].KafkaAddr(), req); err == nil && resp.Topics[0].ErrorCode == 0 {
		t.Error("a client that did not authenticate created a topic")
	}
	for _, n := range c.Nodes {
		// Asked directly, as Lockstep itself. A follower's broker gets the
		// record after the acknowledgement; the one that was refused never.
		harness.WaitFor(t, fmt.Sprintf("one record of secret on the broker of node %d", n.ID), 30*time.Second, func(ctx context.Context) error {
			end, err := harness.EndOffset(ctx, n.Broker.Addr(), "secret", 0)
			if err == nil && end != 1 {
				err = fmt.Errorf("the log ends at %d", end)
			}
			return err
		})
	}
	if err := deleteAs(ctx, admin, "granted"); err != nil {
		t.Errorf("delete a topic as admin: %v", err)
	}
	c.Verify()
}

// clientAs is a client that authenticates through the proxies.
func clientAs(c *harness.Cluster, t *testing.T, user string) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func acl(t *testing.T, ctx context.Context, n *harness.Node, creation kmsg.CreateACLsRequestCreation) {
	t.Helper()
	req := kmsg.NewPtrCreateACLsRequest()
	req.SetVersion(2)
	req.Creations = append(req.Creations, creation)
	resp, err := harness.RawCall[*kmsg.CreateACLsResponse](ctx, n.Broker.Addr(), req)
	if err != nil {
		t.Fatal(err)
	}
	if err := kerr.ErrorForCode(resp.Results[0].ErrorCode); err != nil {
		t.Fatal(err)
	}
}

// createEachAs creates topics that a cluster of any size takes.
func createEachAs(ctx context.Context, cl *kgo.Client, partitions int32, topics ...string) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, name := range topics {
		req.Topics = append(req.Topics, harness.NewTopic(name, partitions))
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		err = errors.Join(err, kerr.ErrorForCode(topic.ErrorCode))
	}
	return err
}

func deleteAs(ctx context.Context, cl *kgo.Client, topic string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 20_000
	req.TopicNames = []string{topic}
	t := kmsg.NewDeleteTopicsRequestTopic()
	t.Topic = new(topic)
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func growAs(ctx context.Context, cl *kgo.Client, topic string, total int32) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis = 20_000
	t := kmsg.NewCreatePartitionsRequestTopic()
	t.Topic, t.Count = topic, total
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func alterAs(ctx context.Context, cl *kgo.Client, topic string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	res := kmsg.NewIncrementalAlterConfigsRequestResource()
	res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeTopic, topic
	cfg := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	cfg.Name, cfg.Value = "retention.ms", new("900000000")
	res.Configs = append(res.Configs, cfg)
	req.Resources = append(req.Resources, res)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

func describeAs(ctx context.Context, cl *kgo.Client, topic string) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	res := kmsg.NewDescribeConfigsRequestResource()
	res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeTopic, topic
	req.Resources = append(req.Resources, res)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

func deleteRecordsAs(ctx context.Context, cl *kgo.Client, topic string, offset int64) error {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = 20_000
	t := kmsg.NewDeleteRecordsRequestTopic()
	t.Topic = topic
	p := kmsg.NewDeleteRecordsRequestTopicPartition()
	p.Offset = offset
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
