package retention

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/quorum"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/transport/peercall"
)

// A broker may have deleted records by itself: under an older Lockstep build, after lockstep leave, or after a direct
// DeleteRecords. Then its log starts above the committed one, and consumers would see records vanish or return whenever the
// leader changes. Such a deletion is committed if
//
//   - the records have expired by today's settings, or
//   - no broker has them any more, or
//   - a majority of the brokers has deleted them, at a time when that was the brokers' job.
//
// Otherwise the broker has lost records, and is rebuilt. A single broker's deletion is never committed if the settings would keep
// the records, because that broker may have missed an increase of the retention.

// reconcileAgain is the pause before a partition that could not be reconciled is tried again.
const reconcileAgain = time.Second

// unreconciled is a partition whose brokers may start at different offsets.
type unreconciled struct {
	partitionLog
	group  uint32
	voters []int32 // the Raft voters that have a broker
	// ahead is the local broker's log start, which is above the committed one.
	ahead int64
	// brokerRetentionEnd is the offset below which the brokers, not the leader, were responsible for retention.
	brokerRetentionEnd int64
}

func (e *Enforcer) reconcileLoop(ctx context.Context) {
	for watch.Pause(ctx, reconcileAgain) {
		defaults, known := e.cfg.Defaults()
		if !known {
			continue
		}
		ahead := e.cfg.Applier.StartsAhead()
		var all []*unreconciled
		for _, g := range e.node.Groups() {
			if !e.cfg.Away(g) {
				all = append(all, e.unreconciledOf(g, ahead)...)
			}
		}
		each(ctx, all, readsAtOnce, func(u *unreconciled) {
			if err := e.reconcile(ctx, u, defaults); err != nil && ctx.Err() == nil {
				e.log.Debug("cannot compare the brokers' log starts now", "topic", u.topic, "partition", u.tp.Partition, "error", err)
			}
		})
	}
}

// unreconciledOf returns a group's partitions that are ahead on the local broker. It waits until the group keeps spans,
// because the first span says up to where the brokers were responsible for retention.
func (e *Enforcer) unreconciledOf(g *raftnode.Group, ahead map[fsm.TP]int64) (all []*unreconciled) {
	voters := e.node.WithBroker(g.Voters())
	g.Read(func(s *fsm.Group) {
		if !s.KeepsSpans {
			return
		}
		for tp, start := range ahead {
			p := s.Partitions[tp]
			if p == nil || start <= p.LogStart {
				continue
			}
			u := &unreconciled{tp: tp, topic: p.Name, start: p.LogStart, group: g.ID, voters: voters, ahead: start}
			if len(p.Spans) > 0 && p.Spans[0].Unread {
				u.brokerRetentionEnd = p.Spans[0].End
			}
			all = append(all, u)
		}
	})
	return all
}

// reconcile commits the brokers' legitimate deletions, and quarantines the local replica if it is missing any other records.
func (e *Enforcer) reconcile(ctx context.Context, u *unreconciled, defaults map[string]string) error {
	var serves bool
	if u.end, serves = e.cfg.Applier.Served(u.tp); !serves {
		return nil
	}
	limitations := e.cfg.Limitations()
	if broker.DeletesByItself(limitations) {
		u.brokerRetentionEnd = math.MaxInt64
	}
	s := &reconciliation{unreconciled: u, self: e.cfg.Self, broker: e.cfg.Broker, peers: e.cfg.Peers}
	if err := s.askStarts(ctx); err != nil {
		return err
	}
	if s.highest() > u.end { // this broker must catch up first
		return nil
	}
	if s.highest() <= u.start {
		e.cfg.Applier.AcceptStart(u.tp)
		return nil
	}
	t, err := e.currentTopic(ctx, u.tp.Topic)
	if err != nil {
		return err
	}
	u.limits = limitsOf(t.Config, defaults)
	now := e.now()
	if now.wallMs == 0 { // without an agreed time, expired records would look lost
		return nil
	}
	start, err := s.committableStart(ctx, now)
	if err == nil && start > u.start {
		if err = e.submit(ctx, u.group, fsm.KindLogStart, fsm.LogStart{TP: u.tp, Offset: start}); err == nil {
			e.log.Info("committed a deletion that brokers made by themselves", "topic", u.topic, "partition", u.tp.Partition, "from", u.start, "to", start)
		}
	}
	switch holder := s.longest(); {
	case err != nil:
		return err
	case u.ahead <= start:
	case limitations == nil || broker.DeletesByItself(limitations): // a new copy might lose the same records
		e.cfg.Applier.AcceptStart(u.tp)
	case s.starts[holder] < u.ahead && holder != e.cfg.Self:
		e.cfg.Applier.QuarantineStart(u.tp, u.ahead, repair.CauseDivergent.Reasonf(
			"offset %d: the broker's log starts at offset %d: it deleted records that the topic's settings keep, and that node %d has", start, u.ahead, holder))
	case len(s.starts) >= quorum.Majority(len(u.voters)): // only a node that is down may have more
		e.cfg.Applier.AcceptStart(u.tp)
	}
	return nil
}

// PeerLogs reads other nodes' brokers.
type PeerLogs interface {
	PeerLog(ctx context.Context, node int32, tp fsm.TP, from int64, maxBytes int32) (start int64, batches []byte, err error)
}

// peerRanger reads one partition on another node's broker.
type peerRanger struct {
	peers PeerLogs
	node  int32
	tp    fsm.TP
}

func (p peerRanger) Range(ctx context.Context, _ string, _ int32, from, _ int64, maxBytes int32) (batches []byte, start int64, err error) {
	start, batches, err = p.peers.PeerLog(ctx, p.node, p.tp, from, maxBytes)
	return batches, start, err
}

// reconciliation compares the log starts of one partition.
type reconciliation struct {
	*unreconciled
	self   int32
	broker Broker
	peers  PeerLogs
	starts map[int32]int64 // of the nodes that serve the partition
}

func (r *reconciliation) askStarts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	own, _, err := r.broker.LogEnd(ctx, r.topic, r.tp.Partition)
	if err != nil {
		return err
	}
	r.starts, _ = peercall.AskAll(raftnode.Without(r.voters, r.self), func(id int32) (int64, error) {
		start, _, err := r.peers.PeerLog(ctx, id, r.tp, math.MaxInt64, 1)
		return start, err
	})
	r.starts[r.self] = own
	return nil
}

func (r *reconciliation) highest() int64 { return slices.Max(slices.Collect(maps.Values(r.starts))) }

// longest returns the node with the lowest log start offset, preferring this node.
func (r *reconciliation) longest() int32 {
	node := r.self
	for _, id := range r.voters {
		if start, known := r.starts[id]; known && start < r.starts[node] {
			node = id
		}
	}
	return node
}

// committableStart returns the highest log start of a broker that may be committed.
func (r *reconciliation) committableStart(ctx context.Context, now moment) (int64, error) {
	var ofVoters []int64 // descending
	for _, id := range r.voters {
		ofVoters = append(ofVoters, r.starts[id]) // 0 if unknown: that broker may have everything
	}
	slices.Sort(ofVoters)
	slices.Reverse(ofVoters)
	right := r.start
	if n := len(ofVoters); n > 0 {
		right = max(right, ofVoters[n-1], min(ofVoters[n/2], r.brokerRetentionEnd))
	}
	expired, err := r.expiredUpTo(ctx, right, now)
	if err != nil {
		return 0, err
	}
	for _, start := range slices.Backward(slices.Sorted(maps.Values(r.starts))) {
		if start <= max(right, expired) {
			return max(right, start), nil
		}
		if tooLarge, err := r.reachesRetentionBytes(ctx, start); tooLarge || err != nil {
			return start, err
		}
	}
	return right, nil
}

// expiredUpTo returns the start of the first batch at or after from that is within retention.ms. It reads no further than to the
// highest log start.
func (r *reconciliation) expiredUpTo(ctx context.Context, from int64, now moment) (int64, error) {
	node := r.longest()
	x := &expiry{partitionLog: &r.partitionLog, broker: r.broker, budget: math.MaxInt64}
	if node != r.self {
		x.broker = peerRanger{r.peers, node, r.tp}
	}
	begin := max(from, r.starts[node])
	end, err := x.read(ctx, begin, r.highest(), func(b kafkawire.Batch) bool { return r.limits.batchExpired(b, 0, now) })
	if end == begin { // no batch expired, so the offsets below begin are not proven expired
		return from, err
	}
	return end, err
}

// reachesRetentionBytes reports whether the log has at least retention.bytes from an offset on.
func (r *reconciliation) reachesRetentionBytes(ctx context.Context, start int64) (full bool, err error) {
	if r.limits.bytes < 0 || r.starts[r.self] > start {
		return false, nil
	}
	missing := r.limits.bytes
	x := &expiry{partitionLog: &r.partitionLog, broker: r.broker, budget: math.MaxInt64}
	_, err = x.read(ctx, start, r.end, func(b kafkawire.Batch) bool {
		missing -= int64(len(b))
		return missing > 0
	})
	return missing <= 0, err
}
