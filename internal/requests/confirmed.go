package requests

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// Confirmed implements proxy.Cluster. A leader's broker has every record acknowledged before the leadership began, and the leader
// acknowledges only records that it has promised or that its broker has. So if a quorum confirms that this node still leads, it can
// serve every acknowledged record.
func (rq *Requests) Confirmed(ctx context.Context, arrived time.Time, partitions []proxy.TopicPartition) []bool {
	verdicts := make(map[*sharedCheck]chan error)
	asked := make([]chan error, len(partitions))
	for i, p := range partitions {
		g := rq.view.GroupOf(p.Topic, p.Partition)
		if g == nil {
			continue
		}
		b := rq.leaderChecks[g.ID]
		if verdicts[b] == nil {
			verdict := make(chan error, 1)
			verdicts[b] = verdict
			go func() { verdict <- b.waitSince(ctx, arrived, rq.ctx.Done()) }()
		}
		asked[i] = verdicts[b]
	}
	confirmed := make(map[chan error]bool, len(verdicts))
	for _, verdict := range verdicts {
		confirmed[verdict] = <-verdict == nil
	}
	out := make([]bool, len(partitions))
	for i, verdict := range asked {
		out[i] = verdict != nil && confirmed[verdict]
	}
	return out
}

// Leads implements proxy.Cluster.
func (rq *Requests) Leads(p proxy.TopicPartition) bool {
	g := rq.view.GroupOf(p.Topic, p.Partition)
	return g != nil && g.HoldsLease()
}

// ConfirmLeader returns nil if a majority has confirmed, after the call began, that this node leads the Raft group. The local
// state machine then has every acknowledged entry of the group.
func (rq *Requests) ConfirmLeader(ctx context.Context, group uint32) error {
	check := rq.leaderChecks[group]
	if check == nil || rq.node.Group(group).Leading.Get() == nil {
		return proposer.ErrNotLeader
	}
	return check.wait(ctx, rq.ctx.Done())
}

// confirmLeader asks a majority whether this node leads a group. After the process was suspended, the node serves
// nothing until all its leaderships count as confirmed. The check waits for that, because a short pause on a busy machine would
// otherwise fail every request that shares it.
func (rq *Requests) confirmLeader(ctx context.Context, g *raftnode.Group) error {
	ctx, cancel := context.WithTimeout(ctx, readIndexTimeout)
	defer cancel()
	for range watch.Retries(ctx, time.Millisecond, 50*time.Millisecond) {
		if err := g.VerifyLeader(ctx); err != nil {
			return err
		}
		if rq.view.LeadershipConfirmed() {
			return nil
		}
	}
	return context.Cause(ctx)
}

// EndOffset implements proxy.Cluster.
func (rq *Requests) EndOffset(ctx context.Context, topic *proxy.Topic, partition int32, verify bool) (int64, error) {
	g := rq.view.GroupOf(topic.ID, partition)
	if g == nil {
		return 0, &proxy.KafkaError{Code: kerr.UnknownTopicOrPartition.Code}
	}
	if verify {
		if err := rq.ConfirmLeader(ctx, g.ID); err != nil {
			return 0, &proxy.KafkaError{Code: kerr.NotLeaderForPartition.Code, Message: err.Error()}
		}
	} else if !rq.view.LeadershipConfirmed() {
		return 0, &proxy.KafkaError{Code: kerr.NotLeaderForPartition.Code, Message: "this process was suspended, and it is not confirmed yet that it leads"}
	}
	_, end, found := monitor.CommittedOffsets(g, fsm.TP{Topic: topic.ID, Partition: partition})
	if !found {
		return 0, &proxy.KafkaError{Code: kerr.UnknownTopicOrPartition.Code}
	}
	return end, nil
}

// Reserved implements proxy.Cluster.
func (rq *Requests) Reserved(p proxy.TopicPartition) (reserved proxy.Reserved) {
	g := rq.view.GroupOf(p.Topic, p.Partition)
	if g == nil {
		return reserved
	}
	g.Read(func(s *fsm.Group) {
		if partition := s.Partitions[fsm.TP(p)]; partition != nil {
			reserved = proxy.Reserved{End: partition.ReservedEnd, GapLength: partition.GapLength}
		}
	})
	return reserved
}

// BrokerEnd implements proxy.Cluster.
func (rq *Requests) BrokerEnd(p proxy.TopicPartition) (end int64, known bool) {
	return rq.applier.Served(fsm.TP(p))
}
