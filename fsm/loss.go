package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Loss is the offsets [From, To) of a partition whose loss an operator has accepted. Node's broker has the records below From.
// Brokers fill the gap with empty batches, so the log keeps its end offset and no offset is reused.
type Loss struct {
	TP   TP    `json:"tp"`
	Node int32 `json:"node"`
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// Covers reports whether l includes another loss of the same partition, at the same node.
func (l Loss) Covers(other Loss) bool {
	return l.Node == other.Node && l.From <= other.From && l.To >= other.To
}

// AcceptLoss records a Loss, replacing any earlier one of the partition. It needs feature level MajorityLevel.
type AcceptLoss Loss

// EndLoss removes exactly this Loss, once a broker serves the partition again. LostRanges are unchanged.
type EndLoss Loss

// ForgetLostBatches clears the deduplication state of the batches in a Loss that reaches the log end. Otherwise a retry would be
// acknowledged as a duplicate of a batch that no broker has. The partition's Raft group applies it; it needs MajorityLevel.
type ForgetLostBatches Loss

func (g *Group) forgetLostBatches(a *ForgetLostBatches) Result {
	p, ok := g.Partitions[a.TP]
	if !ok {
		return g.notOpen(a.TP)
	}
	if a.From < 0 || a.From > a.To || a.To != p.NextOffset {
		return rejected(kerr.InvalidRequest.Code, "the log ends at offset %d, and the loss at %d", p.NextOffset, a.To)
	}
	p.truncateProducers(a.From)
	return Result{}
}

// Loss returns a partition's accepted loss. It exists only until a broker serves the partition again.
func (c *Catalog) Loss(tp TP) (Loss, bool) {
	if t := c.Topics[tp.Topic]; t != nil {
		if i := slices.IndexFunc(t.Losses, func(l Loss) bool { return l.TP == tp }); i >= 0 {
			return t.Losses[i], true
		}
	}
	return Loss{}, false
}

func (c *Catalog) acceptLoss(l Loss) Result {
	t := c.Topics[l.TP.Topic]
	n := c.Nodes[l.Node]
	switch {
	case c.FeatureLevel < MajorityLevel:
		return rejected(kerr.InvalidRequest.Code, "accepting a loss needs feature level %d, and the cluster has %d", MajorityLevel, c.FeatureLevel)
	case t == nil || t.State == TopicDeleting || l.TP.Partition < 0 || l.TP.Partition >= t.Opened:
		return rejected(kerr.UnknownTopicOrPartition.Code, "no such partition")
	case n == nil || n.Witness || !n.BelongsInGroups():
		return rejected(kerr.InvalidRequest.Code, "node %d has no broker in the cluster", l.Node)
	case l.From < 0 || l.To < l.From:
		return rejected(kerr.InvalidRequest.Code, "offsets from %d to below %d are not a valid range", l.From, l.To)
	}
	c.edit(c.Topics[l.TP.Topic], func(t *CatalogTopic) { t.Losses = append(withoutLoss(t.Losses, l.TP), l) })
	return Result{}
}

func (c *Catalog) endLoss(l Loss) bool {
	if now, ok := c.Loss(l.TP); !ok || now != l {
		return false
	}
	c.edit(c.Topics[l.TP.Topic], func(t *CatalogTopic) { t.Losses = withoutLoss(t.Losses, l.TP) })
	return true
}

func withoutLoss(all []Loss, tp TP) (rest []Loss) {
	for _, l := range all {
		if l.TP != tp {
			rest = append(rest, l)
		}
	}
	return rest
}
