package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/advice"
)

// If no running node has a complete replica of a partition, the partition stays offline. With `lockstep accept-loss` an
// operator declares the missing offsets lost (an accepted loss), and brokers fill that gap so that no offset is reused.

// lossHint ends the error for an admin request that would drop the last complete replica.
const lossHint = "fix that first, and keep the data of that node's broker; if that data is lost for good, see what lockstep accept-loss would give up"

// AcceptLoss records in the catalog that the offsets [from, to) of a partition are lost. It rejects the request unless these are
// exactly the offsets that no running node has (lossplan.go). Safe for concurrent use.
func (c *Controller) AcceptLoss(ctx context.Context, topic string, partition int32, from, to int64) error {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	planned, err := c.CheckLosses(ctx, []NamedLoss{{topic, partition, from, to}})
	if err != nil {
		return err
	}

	loss := planned[0].Loss
	if err := c.proposeRequest(ctx, fsm.KindAcceptLoss, fsm.AcceptLoss(loss)); err != nil {
		return err
	}
	c.log.Warn("an operator accepted the loss of records", "topic", topic, "partition", partition, "from", loss.From, "below", loss.To)
	return nil
}

// NamedLoss is the offsets [From, To) of a partition, as an operator names them.
type NamedLoss struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
}

// CheckLosses returns the named losses if AcceptLoss would accept each of them now. Safe for concurrent use.
func (c *Controller) CheckLosses(ctx context.Context, named []NamedLoss) (planned []announce.LastReplica, err error) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("this needs a majority of the nodes: %w", err)
	}

	last := c.view.LastReplicas()
	for _, n := range named {
		is := func(r announce.LastReplica) bool { return r.Topic == n.Topic && r.TP.Partition == n.Partition }
		i := slices.IndexFunc(last, is)
		if i < 0 {
			return nil, fmt.Errorf("node %d does not have the last replica of %s/%d, or it is complete: run lockstep accept-loss without arguments", c.cfg.Self, n.Topic, n.Partition)
		}
		if slices.ContainsFunc(planned, is) {
			return nil, fmt.Errorf("%s/%d is named twice", n.Topic, n.Partition)
		}
		planned = append(planned, last[i])
	}

	for i, l := range c.withOtherNodes(ctx, planned) {
		if l.Obstacle != "" {
			return nil, errors.New(l.Obstacle)
		}

		n := named[i]
		if same := l.From == n.From && l.To == n.To || l.From == l.To && n.From == n.To; !same {
			return nil, fmt.Errorf("%s/%d would lose different offsets from the ones that you specified: run lockstep accept-loss without arguments", n.Topic, n.Partition)
		}
	}
	return planned, nil
}

// ForgetLostBatches clears the deduplication state of lost batches, so that a producer's retry is appended again instead of
// being acknowledged as a duplicate. Safe for concurrent use.
func (c *Controller) ForgetLostBatches(ctx context.Context, l fsm.Loss) error {
	g := c.view.GroupOf(l.TP.Topic, l.TP.Partition)
	if g == nil {
		return fmt.Errorf("there is no partition %s", l.TP)
	}

	// A loss ends below the log end if a Raft log has the batches that follow, whose producers must be remembered. In a log with
	// transactions, what follows may be just markers.
	followed := false
	g.Read(func(s *fsm.Group) {
		if p := s.Partitions[l.TP]; p != nil && p.NextOffset > l.To {
			followed = !p.HadTransactions()
			l.To = p.NextOffset
		}
	})
	if followed {
		return nil
	}

	ctx, cancel := c.withTimeout(ctx, submitTimeout)
	defer cancel()
	_, err := c.requests.Submit(ctx, g.ID, fsm.KindForgetLostBatches, fsm.ForgetLostBatches(l))
	return err
}

// LoseOffsets records a lost range in the catalog before a broker fills it, and waits until the local catalog has applied it.
// The range is a part of an accepted loss. Safe for concurrent use.
func (c *Controller) LoseOffsets(ctx context.Context, l fsm.Loss) error {
	ctx, cancel := c.withTimeout(ctx, submitTimeout)
	defer cancel()
	if _, err := c.requests.Submit(ctx, fsm.CatalogGroup, fsm.KindLoseOffsets, fsm.LoseOffsets(l)); err != nil {
		return err
	}
	return c.requests.CatalogCurrent(ctx)
}

// errHasLostRecords blocks an automatic rebuild.
var errHasLostRecords = errors.New("its broker may have the only copy of records whose loss was accepted")

// checkRebuildAllowed blocks an automatic rebuild if the local broker still has records in a lost range: the operator believed
// them gone, and the rebuild would delete them. Losses accepted on this node are exempt: the operator saw which offsets this node
// is missing.
func (r *rebuilder) checkRebuildAllowed(ctx context.Context, d apply.Damage) error {
	if _, requested := r.rebuilds.request(d.Topic); requested || d.Begun {
		return nil
	}
	if err := r.requests.CatalogCurrent(ctx); err != nil {
		return err
	}
	ranges := slices.DeleteFunc(r.node.LostRanges().OfTopic(d.Topic), func(l fsm.Loss) bool { return l.Node == r.cfg.Self })
	has, err := r.applier.GivenUp(ctx, ranges)
	if !has && err == nil {
		return nil
	}
	if r.rebuilds.set(d.Topic, d.Name, announce.StageRequest, errHasLostRecords.Error()+advice.Next+advice.Rebuild(d.Name)) {
		r.log.Warn("a topic with quarantined partitions is waiting for `lockstep rebuild`", "topic", d.Name, "quarantined", len(d.Partitions), "reason", errHasLostRecords)
	}
	return errors.Join(errHasLostRecords, err)
}

// endLosses removes an accepted loss from the catalog once the local broker serves the partition again.
func (r *rebuilder) endLosses(ctx context.Context) {
	var losses []fsm.Loss
	r.node.Catalog().Read(func(g *fsm.Group) {
		for t := range g.Catalog.PendingTopics() {
			losses = append(losses, t.Losses...)
		}
	})
	for _, l := range losses {
		if !r.holds(l.TP.Topic, l.TP.Partition) || !r.applier.Ready(l.TP, l.To) {
			continue
		}
		if err := r.submit(ctx, fsm.KindEndLoss, fsm.EndLoss(l)); err != nil {
			r.log.Debug("cannot yet record that a partition is online again after an accepted loss", "partition", l.TP, "error", err)
		}
	}
}

// onlyWrittenOff reports whether all of a node's incomplete partitions are written off: their loss was accepted, or they are
// missing only unacknowledged records. Removing another node cannot make such partitions worse.
func (c *Controller) onlyWrittenOff(id int32, a *announce.Announcement) bool {
	if !a.OnlyWrittenOff() {
		return false
	}
	// An excused node stays excused while it has written-off partitions. So check directly that its other
	// partitions are online and not far behind.
	return !slices.Contains(c.node.Excused(), id) || !slices.ContainsFunc(a.Groups, func(rep announce.GroupReport) bool {
		return rep.Table.Offline() > rep.Table.WrittenOff.Len() || rep.BrokerIndex+fitness.FarBehind < c.node.Group(rep.Group).Log().Applied().Get()
	})
}

// withoutWrittenOff returns ids without the nodes whose only incomplete partitions are written off.
func (c *Controller) withoutWrittenOff(ids []int32, announced map[int32]*announce.Announcement) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return c.onlyWrittenOff(id, announced[id]) })
}

// writtenOffWarnings warns of each node with written-off partitions, which stay offline after the admin request.
func writtenOffWarnings(announced map[int32]*announce.Announcement) (warnings []string) {
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if announced[id].OnlyWrittenOff() {
			warnings = append(warnings, fmt.Sprintf("node %d has the last replica of partitions that are not served: lockstep accept-loss at that node lists them", id))
		}
	}
	return warnings
}
