package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// AlterPartitionReassignments 0 to 1.
//
// `lockstep rebalance` decides which nodes hold a partition. Deviation from Kafka: a request for the current replicas succeeds at
// once, and any other gets INVALID_REPLICA_ASSIGNMENT.
func alterPartitionReassignments(r *client.Request, req *kmsg.AlterPartitionAssignmentsRequest) (kmsg.Response, error) {
	denied, err := r.Denied(r.May().AlterCluster(r.Context))
	if err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	client.Outline(resp, req)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	resp.ErrorCode, resp.ErrorMessage = denied.Wire()
	v := r.ViewWith(client.PartitionsOf(req))
	for i, t := range req.Topics {
		for j := range t.Partitions {
			p := denied
			if p == nil {
				p = reassignmentProblem(v, t.Topic, &t.Partitions[j], req.AllowReplicationFactorChange)
			}
			rp := &resp.Topics[i].Partitions[j]
			rp.ErrorCode, rp.ErrorMessage = p.Wire()
		}
	}
	return resp, nil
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
	if slices.Equal(want.Replicas, p.Replicas) {
		return nil
	}
	if msg := replicasProblem(v, want.Replicas); msg != "" {
		return proxy.Errorf(kerr.InvalidReplicaAssignment, "%s", msg)
	}
	if !anyNumber && len(want.Replicas) != len(p.Replicas) {
		return proxy.Errorf(kerr.InvalidReplicationFactor, "the partition has %d replicas, not %d", len(p.Replicas), len(want.Replicas))
	}
	return proxy.Errorf(kerr.InvalidReplicaAssignment, "clients cannot move partitions: `lockstep rebalance` decides on which nodes a partition is; this one stays on %v", p.Replicas)
}

// ListPartitionReassignments 0.
//
// Clients cannot begin a reassignment, so none is under way. `lockstep status` shows what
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
