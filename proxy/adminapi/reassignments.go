package adminapi

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// AlterPartitionReassignments 0 to 1.
//
// `lockstep rebalance` decides which nodes hold a partition. Deviations from Kafka: another number of replicas becomes the
// replication factor that the whole topic shows, whichever nodes are named. The same number changes nothing, so a request
// may be repeated; it gets INVALID_REPLICA_ASSIGNMENT if a named node does not hold the partition.
func alterPartitionReassignments(r *client.Request, req *kmsg.AlterPartitionAssignmentsRequest) (kmsg.Response, error) {
	denied, err := r.Denied(r.May().AlterCluster(r.Context))
	if err != nil {
		return nil, err
	}

	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	client.Outline(resp, req)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	resp.ErrorCode, resp.ErrorMessage = denied.Wire()

	ctx, cancel := withTimeout(r, req.TimeoutMillis)
	defer cancel()
	v := r.ViewFor(ctx, func(*proxy.View) bool { return denied != nil }) // another node may just have changed the factor

	changes := make(map[string]*factorChange)
	for i, t := range req.Topics {
		for j, want := range t.Partitions {
			problem := denied
			if problem == nil {
				problem = reassignmentProblem(v, t.Topic, &want, req.AllowReplicationFactorChange)
			}

			result := &resp.Topics[i].Partitions[j]
			result.ErrorCode, result.ErrorMessage = problem.Wire()
			if problem != nil {
				continue
			}

			if changes[t.Topic] == nil {
				changes[t.Topic] = &factorChange{topic: v.Topics.Named(t.Topic), factor: len(want.Replicas)}
			}
			changes[t.Topic].add(len(want.Replicas), result)
		}
	}

	all := slices.Collect(maps.Values(changes))
	r.Each(len(all), func(i int) { all[i].commit(ctx, r.Cluster) })
	return resp, nil
}

// factorChange is what a request asks of one topic.
type factorChange struct {
	topic   *proxy.Topic
	factor  int
	mixed   bool                                                    // the partitions were given different numbers of replicas
	results []*kmsg.AlterPartitionAssignmentsResponseTopicPartition // of the partitions that would change
}

func (c *factorChange) add(factor int, result *kmsg.AlterPartitionAssignmentsResponseTopicPartition) {
	c.mixed = c.mixed || factor != c.factor

	if shown, _ := c.topic.Partitions[result.Partition].AsShown(); len(shown) != factor {
		c.results = append(c.results, result)
	}
}

func (c *factorChange) commit(ctx context.Context, cluster proxy.Cluster) {
	var problem *proxy.KafkaError
	switch {
	case c.mixed:
		problem = proxy.Errorf(kerr.InvalidReplicationFactor, "a topic has one replication factor: give all its partitions the same number of replicas")
	case len(c.results) > 0:
		problem = proxy.AsKafkaError(cluster.ReassignTopic(ctx, c.topic, int32(c.factor)))
	}

	for _, result := range c.results {
		result.ErrorCode, result.ErrorMessage = problem.Wire()
	}
}

// reassignmentProblem says what is wrong with moving a partition, in the order of
// ReplicationControlManager.alterPartitionReassignment. Null replicas cancel a move.
func reassignmentProblem(v *proxy.View, topic string, want *kmsg.AlterPartitionAssignmentsRequestTopicPartition, anyNumber bool) *proxy.KafkaError {
	p, wrong := shownPartition(v, topic, want.Partition)
	if wrong != nil {
		return wrong
	}
	if want.Replicas == nil {
		return proxy.Errorf(kerr.NoReassignmentInProgress, "no reassignment is in progress")
	}

	shown, _ := p.AsShown()
	if slices.Equal(want.Replicas, shown) {
		return nil
	}
	if msg := replicasProblem(v, want.Replicas); msg != "" {
		return proxy.Errorf(kerr.InvalidReplicaAssignment, "%s", msg)
	}

	moves := slices.ContainsFunc(want.Replicas, func(id int32) bool { return !slices.Contains(p.Replicas, id) })
	switch {
	case len(want.Replicas) == len(shown) && !moves:
		return nil
	case len(want.Replicas) == len(shown):
		return proxy.Errorf(kerr.InvalidReplicaAssignment, "the replication factor is %d already, and clients cannot move partitions: `lockstep rebalance` does that; this one stays on %v", len(shown), p.Replicas)
	case !anyNumber:
		return proxy.Errorf(kerr.InvalidReplicationFactor, "the partition has %d replicas, not %d", len(shown), len(want.Replicas))
	case len(want.Replicas) > len(p.Replicas):
		return proxy.Errorf(kerr.InvalidReplicationFactor, "only %d nodes hold the partition: raise the nodes' replication.factor, and run `lockstep rebalance`", len(p.Replicas))
	}
	return nil
}

// ListPartitionReassignments 0.
//
// A reassignment is done at once, so none is under way. `lockstep status` shows what
// `lockstep rebalance` moves.
func listPartitionReassignments(r *client.Request, req *kmsg.ListPartitionReassignmentsRequest) (kmsg.Response, error) {
	denied, err := r.Denied(r.May().DescribeCluster(r.Context))
	if err != nil {
		return nil, err
	}
	if denied != nil {
		return client.Refuse(req, denied), nil
	}
	return kmsg.NewPtrListPartitionReassignmentsResponse(), nil
}
