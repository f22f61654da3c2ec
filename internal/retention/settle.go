package retention

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/raftnode"
	"lockstep/internal/repair"
	"lockstep/internal/watch"
	"lockstep/kafkawire"
)

// A broker may have deleted records by itself: beside an older build, after lockstep leave, or
// because somebody told it to. Then its log starts above the committed one, and consumers would see
// records vanish or return whenever the leader changes. Such a deletion is committed if
//
//   - the records have expired by today's settings, or
//   - no broker has them any more, or
//   - a majority of the brokers has deleted them, at a time when that was the brokers' job.
//
// Otherwise the broker has lost records, and is rebuilt. One broker alone never deletes what the
// settings keep: it may have missed that the retention was raised.

// settleAgain is the pause before a partition that could not be settled is tried again.
const settleAgain = time.Second

// unsettled is a partition whose brokers may start at different offsets.
type unsettled struct {
	partitionLog
	group  uint32
	voters []int32
	// ahead is the local broker's log start if that is surely above the committed one, else 0.
	ahead int64
	// brokersJob is the offset below which the brokers were to apply retention.
	brokersJob int64
}

func (e *Enforcer) settleLoop(ctx context.Context) {
	checked := make(map[fsm.TP]time.Time) // of the partitions of groups without spans
	for watch.Pause(ctx, settleAgain) {
		defaults, known := e.cfg.Defaults()
		if !known {
			continue
		}
		ahead, before := e.cfg.Applier.StartsAhead(), checked
		checked = make(map[fsm.TP]time.Time)
		var all []*unsettled
		for _, g := range e.node.Groups() {
			if !e.cfg.Away(g) {
				all = append(all, unsettledOf(g, ahead)...)
			}
		}
		all = slices.DeleteFunc(all, func(u *unsettled) bool {
			checked[u.tp] = before[u.tp]
			return u.ahead == 0 && time.Since(before[u.tp]) < e.checkInterval(defaults)
		})
		done := make(chan fsm.TP, len(all))
		each(ctx, all, func(u *unsettled) {
			if settled, err := e.settle(ctx, u, defaults); settled {
				done <- u.tp
			} else if err != nil && ctx.Err() == nil {
				e.log.Debug("cannot compare the brokers' log starts now", "topic", u.topic, "partition", u.tp.Partition, "error", err)
			}
		})
		for range len(done) {
			checked[<-done] = time.Now()
		}
	}
}

// unsettledOf returns a group's partitions that are ahead on the local broker. While the group keeps
// no spans it returns all that have records, because brokers beside older builds delete by themselves.
func unsettledOf(g *raftnode.Group, ahead map[fsm.TP]int64) (all []*unsettled) {
	voters := g.Voters()
	g.Read(func(s *fsm.Group) {
		if s.KeepsSpans && len(ahead) == 0 {
			return
		}
		for tp, p := range s.Partitions {
			if ahead[tp] <= p.LogStart && (s.KeepsSpans || p.LogStart == p.NextOffset) {
				continue
			}
			u := &unsettled{partitionLog: partitionLog{tp: tp, topic: p.Name, start: p.LogStart}, group: g.ID, voters: voters}
			if ahead[tp] > p.LogStart {
				u.ahead = ahead[tp]
			}
			if !s.KeepsSpans {
				u.brokersJob = math.MaxInt64
			} else if len(p.Spans) > 0 && p.Spans[0].Unread {
				u.brokersJob = p.Spans[0].End
			}
			all = append(all, u)
		}
	})
	return all
}

// settle commits what brokers have rightly deleted, and quarantines the local copy if it lacks more.
func (e *Enforcer) settle(ctx context.Context, u *unsettled, defaults map[string]string) (settled bool, err error) {
	var serves bool
	if u.end, serves = e.cfg.Applier.Served(u.tp); !serves {
		return false, nil
	}
	limitations := e.cfg.Limitations()
	if broker.DeletesByItself(limitations) {
		u.brokersJob = math.MaxInt64
	}
	s := &settlement{unsettled: u, self: e.cfg.Self, broker: e.cfg.Broker, peers: e.cfg.Applier}
	if err := s.askStarts(ctx); err != nil {
		return false, err
	}
	if s.highest() <= u.start {
		e.cfg.Applier.AcceptStart(u.tp)
		return len(s.starts) > 1 || len(u.voters) == 1, nil
	}
	t, err := e.currentTopic(ctx, u.tp.Topic)
	if err != nil {
		return false, err
	}
	u.limits = limitsOf(t.Config, defaults)
	start, err := s.rightStart(ctx, moment{wallMs: time.Now().UnixMilli()})
	if err == nil && start > u.start {
		if err = e.submit(ctx, u.group, fsm.KindLogStart, fsm.LogStart{TP: u.tp, Offset: start}); err == nil {
			e.log.Info("committed a deletion that brokers made by themselves", "topic", u.topic, "partition", u.tp.Partition, "from", u.start, "to", start)
		}
	}
	switch holder, held := s.holder(u.ahead - 1); {
	case err != nil:
		return false, err
	case u.ahead <= start:
	case limitations == nil || broker.DeletesByItself(limitations): // a new copy might lose the same records
		e.cfg.Applier.AcceptStart(u.tp)
	case held && holder != e.cfg.Self:
		e.cfg.Applier.QuarantineStart(u.tp, u.ahead, repair.CauseDivergent.Reasonf(
			"offset %d: the broker's log starts at offset %d: it deleted records that the topic's settings keep, and that node %d has", start, u.ahead, holder))
	}
	return true, nil
}

// peerLogs reads other nodes' brokers.
type peerLogs interface {
	PeerLog(ctx context.Context, node int32, tp fsm.TP, from int64) (start int64, batches []byte, err error)
}

// settlement compares the log starts of one partition.
type settlement struct {
	*unsettled
	self   int32
	broker Broker
	peers  peerLogs
	starts map[int32]int64 // of the nodes that serve the partition
}

func (s *settlement) askStarts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	own, _, err := s.broker.LogEnd(ctx, s.topic, s.tp.Partition)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(s.voters), func(id int32) bool { return id == s.self })
	s.starts = watch.Gather(others, func(id int32) int64 {
		if start, _, err := s.peers.PeerLog(ctx, id, s.tp, math.MaxInt64); err == nil {
			return start
		}
		return -1
	})
	maps.DeleteFunc(s.starts, func(_ int32, start int64) bool { return start < 0 })
	s.starts[s.self] = own
	return nil
}

func (s *settlement) highest() int64 { return slices.Max(slices.Collect(maps.Values(s.starts))) }

// holder returns a node whose broker has an offset, this one if it can.
func (s *settlement) holder(offset int64) (node int32, held bool) {
	for _, id := range append([]int32{s.self}, s.voters...) {
		if start, known := s.starts[id]; known && start <= offset {
			return id, true
		}
	}
	return 0, false
}

// rightStart returns the highest log start of a broker that may be committed.
func (s *settlement) rightStart(ctx context.Context, now moment) (int64, error) {
	var ofVoters []int64 // descending
	for _, id := range s.voters {
		ofVoters = append(ofVoters, s.starts[id]) // unknown: it may have everything
	}
	slices.Sort(ofVoters)
	slices.Reverse(ofVoters)
	right := s.start
	if n := len(ofVoters); n > 0 {
		right = max(right, ofVoters[n-1], min(ofVoters[n/2], s.brokersJob))
	}
	for _, start := range slices.Backward(slices.Sorted(maps.Values(s.starts))) {
		if start <= right {
			break
		}
		if expired, err := s.expiredBelow(ctx, start, now); expired || err != nil {
			return start, err
		}
	}
	return right, nil
}

// expiredBelow reports whether today's settings delete what is below a broker's log start. The last
// batch there decides about the time: that broker has found the ones before it expired with it.
func (s *settlement) expiredBelow(ctx context.Context, start int64, now moment) (expired bool, err error) {
	if node, held := s.holder(start - 1); held && s.limits.ms >= 0 {
		var raw []byte
		if node == s.self {
			raw, _, err = s.broker.Range(ctx, s.topic, s.tp.Partition, start-1, start, 1)
		} else {
			_, raw, err = s.peers.PeerLog(ctx, node, s.tp, start-1)
		}
		if err != nil {
			return false, err
		}
		if b, _, err := kafkawire.ParseBatch(raw); err == nil && s.limits.batchExpired(b, 0, now) {
			return true, nil
		}
	}
	if s.limits.bytes < 0 || s.starts[s.self] > start {
		return false, nil
	}
	missing := s.limits.bytes
	x := &expiry{partitionLog: &s.partitionLog, broker: s.broker, budget: math.MaxInt64}
	_, err = x.read(ctx, start, s.end, func(b kafkawire.Batch) bool {
		missing -= int64(len(b))
		return missing > 0
	})
	return missing <= 0, err
}
