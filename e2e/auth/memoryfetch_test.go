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
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"lockstep/e2e/harness"
)

const tailTopic = "tail"

// tailRun is a cluster with an authorizer, and a topic with one partition.
type tailRun struct {
	t     *testing.T
	c     *harness.Cluster
	admin *kgo.Client
	lead  *harness.Node
	id    [16]byte
	last  int64 // the offset of the newest record
}

// TestReadsFromMemoryAreAuthorized checks that a node's memory gives records only to clients to which the broker would give them.
// The user writer may only write, and the user reader loses the permission to read.
func TestReadsFromMemoryAreAuthorized(t *testing.T) {
	ports := map[int]int{}
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Prepare: func(_ *testing.T, n *harness.Node) { harness.Secure(n.Broker, ports[n.ID], "reader", "stranger") },
		Settings: func(n *harness.Node) []string { // runs before Prepare
			ports[n.ID] = harness.FreePort(t)
			return []string{"broker.client_server=" + harness.Loopback(ports[n.ID])}
		},
	})
	r := &tailRun{t: t, c: c, admin: clientAs(c, t, "admin")}
	r.must(harness.CreateAs(t.Context(), r.admin, tailTopic))
	r.must(createACLsAs(t.Context(), r.admin, c.Node(1), aclOn(tailTopic)))
	c.WaitHealthy()
	r.findLeader()

	// From version 16 on, the node checks the permission for another purpose too.
	const byName, withHints = 12, 16
	readers := []*kgo.Client{r.consumer("reader", byName), r.consumer("reader", withHints)}
	others := []*kgo.Client{r.consumer("writer", byName), r.consumer("writer", withHints), r.consumer("stranger", byName), r.consumer("stranger", withHints)}
	read := aclOn(tailTopic)
	read.Principal, read.Operation = "User:reader", kmsg.ACLOperationRead

	for _, via := range []*harness.Node{r.lead, c.Others(r.lead.ID)[0]} {
		r.must(createACLsAs(t.Context(), r.admin, via, read))
		harness.WaitFor(t, "reads from memory", time.Minute, func(context.Context) error { return r.servedFromMemory(readers) })
		for range 5 {
			r.must(r.servedFromMemory(readers))
			r.wantRefused("a client without READ", others)
		}

		r.must(r.servedFromMemory(readers))
		r.revoke(via, read)
		r.wantRefused(fmt.Sprintf("a client that has lost READ through node %d, while node %d leads,", via.ID, r.lead.ID), readers)

		// The refusals must last when the node serves from memory again.
		allowed := []*kgo.Client{r.consumer("admin", withHints)}
		harness.WaitFor(t, "reads from memory after the change", time.Minute, func(context.Context) error {
			err := r.servedFromMemory(allowed)
			r.wantRefused("a client that has lost READ", readers)
			return err
		})
	}
}

func (r *tailRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *tailRun) findLeader() {
	harness.WaitFor(r.t, "a leader", time.Minute, func(ctx context.Context) error {
		resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(tailTopic)}}}).RequestWith(ctx, r.admin)
		if err != nil || len(resp.Topics[0].Partitions) == 0 || resp.Topics[0].Partitions[0].Leader <= 0 {
			return errors.Join(err, errors.New("the partition has no leader"))
		}
		r.id, r.lead = resp.Topics[0].TopicID, r.c.Node(int(resp.Topics[0].Partitions[0].Leader))
		return nil
	})
}

// consumer returns a client that keeps one connection for its Fetch requests, and with it the node's cache of its permissions.
func (r *tailRun) consumer(user string, fetchVersion int16) *kgo.Client {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), fetchVersion)
	cl, err := kgo.NewClient(append(harness.ClientOpts(r.c.Bootstrap()), kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism()), kgo.MaxVersions(versions))...)
	r.must(err)
	r.t.Cleanup(cl.Close)
	return cl
}

// fetch asks for the newest record.
func (r *tailRun) fetch(cl *kgo.Client) (got kmsg.FetchResponseTopicPartition, fromMemory bool) {
	r.t.Helper()
	const metric = "lockstep_memory_fetches_total"
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = r.last, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.SessionEpoch, req.Topics = -1, []kmsg.FetchRequestTopic{{Topic: tailTopic, TopicID: r.id, Partitions: []kmsg.FetchRequestTopicPartition{p}}}

	before := harness.Metric(r.t, r.lead, metric)
	resp, err := harness.Ask[*kmsg.FetchResponse](r.t.Context(), cl, r.lead, req)
	r.must(err)
	return resp.Topics[0].Partitions[0], harness.Metric(r.t, r.lead, metric) > before
}

// servedFromMemory writes a record, and returns an error unless each client gets it from the node's memory.
func (r *tailRun) servedFromMemory(clients []*kgo.Client) error {
	record, err := r.admin.ProduceSync(r.t.Context(), &kgo.Record{Topic: tailTopic, Value: []byte("secret")}).First()
	r.must(err)
	r.last = record.Offset
	for _, cl := range clients {
		if got, fromMemory := r.fetch(cl); !fromMemory || len(got.RecordBatches) == 0 {
			err = fmt.Errorf("the response has %s and %d bytes; from memory: %t", harness.CodeName(got.ErrorCode), len(got.RecordBatches), fromMemory)
		}
	}
	return err
}

func (r *tailRun) wantRefused(who string, clients []*kgo.Client) {
	r.t.Helper()
	for _, cl := range clients {
		if got, fromMemory := r.fetch(cl); fromMemory || got.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(got.RecordBatches) > 0 {
			r.t.Errorf("%s gets %s and %d bytes; from memory: %t", who, harness.CodeName(got.ErrorCode), len(got.RecordBatches), fromMemory)
		}
	}
}

func (r *tailRun) revoke(via *harness.Node, acl kmsg.CreateACLsRequestCreation) {
	req := &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: acl.ResourceType, ResourceName: &acl.ResourceName,
		ResourcePatternType: acl.ResourcePatternType, Principal: &acl.Principal, Operation: acl.Operation, PermissionType: acl.PermissionType}}}
	resp, err := harness.Ask[*kmsg.DeleteACLsResponse](r.t.Context(), r.admin, via, req)
	r.must(err)
	if result := resp.Results[0]; result.ErrorCode != 0 || len(result.MatchingACLs) != 1 {
		r.t.Fatalf("DeleteAcls returns %+v", result)
	}
}
