package fsm

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
)

// A broker cannot put records in front of a log. To bring old records back into a topic that is in use, a restore therefore pauses
// the topic's producers, waits until the backup has all its records, deletes it, and writes it again. The deletion names the
// revision of the pause, and the restore notices any other revision in between. So anybody may end a pause without losing a record.

// PauseLevel is the feature level of PauseTopic and DeleteTopic.ForRestore.
const PauseLevel = 15

// Pause says that a topic takes no records. Producers get a retriable error. It is never modified.
type Pause struct {
	Node int32 `json:"node"` // the node that restores the topic
	// TransactionsBelow lets the transactions with a lower number write, so that they can end.
	TransactionsBelow uint64 `json:"transactions_below,omitempty"`
}

// PauseTopic begins or changes a topic's pause, or ends it if Pause is nil. It takes effect in the groups as a new config does.
type PauseTopic struct {
	Topic uint64 `json:"topic"`
	Pause *Pause `json:"pause,omitempty"`
}

// RestoreSource names the restore points from which the backup has the records of one topic.
type RestoreSource struct {
	Topic uint64 `json:"topic"` // its id in the cluster that stored the points
	First string `json:"first"`
	Last  string `json:"last"`
}

// ForRestore makes a DeleteTopic conditional. The topic must still be as it was when the backup stored its last records.
type ForRestore struct {
	Revision   uint64 `json:"revision"`
	Partitions int32  `json:"partitions"`
	// Sources are what the restore will write. The catalog keeps them, so that another node can repeat it.
	Sources []RestoreSource `json:"sources"`
	// LastBatches are those of the paused topic.
	LastBatches LastBatches `json:"last_batches,omitempty"`
}

func (c *Catalog) pauseTopic(a *PauseTopic) Result {
	t := c.Topics[a.Topic]
	switch {
	case c.FeatureLevel < PauseLevel:
		return rejected(kerr.InvalidRequest.Code, "this needs feature level %d", PauseLevel)
	case t == nil || t.State == TopicDeleting:
		return rejected(kerr.UnknownTopicOrPartition.Code, "no such topic")
	case a.Pause != nil && t.Pause != nil && a.Pause.Node != t.Pause.Node:
		return rejected(kerr.InvalidRequest.Code, "node %d restores topic %q already", t.Pause.Node, t.Name)
	}
	c.edit(t, func(t *CatalogTopic) {
		t.Pause = a.Pause
		t.Revision++
	})
	return Result{Topic: t.ID, Revision: c.Topics[t.ID].Revision}
}

// holds reports whether the topic has taken no record since the revision took effect.
func (r *ForRestore) holds(t *CatalogTopic) bool {
	isPaused := t.Pause != nil && t.Pause.TransactionsBelow == 0
	isUnchanged := t.Revision == r.Revision && len(t.Groups) == int(r.Partitions)
	return isPaused && isUnchanged && t.Configured == t.Revision && len(r.Sources) > 0
}

// awaitRestore lets clients wait for a deleted topic's name, instead of creating the topic again.
func (c *Catalog) awaitRestore(name string) {
	c.setWaiting(slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(c.Adoption.Waiting), name)))))
}

// UnfinishedRestores returns the deleted topics that a restore has yet to write again, the oldest first. Only the backup has their
// records.
func (c *Catalog) UnfinishedRestores() (all []FinalEnds) {
	for _, deleted := range c.names.finalEnds {
		if deleted.RestoreSources != nil {
			all = append(all, deleted)
		}
	}
	return all
}

// RestoresTopicInUse reports whether a restore has paused a topic, or has deleted one that it has yet to write again.
func (c *Catalog) RestoresTopicInUse() bool {
	for t := range c.PendingTopics() {
		if t.Pause != nil || t.RestoreSources != nil {
			return true
		}
	}
	return c.UnfinishedRestores() != nil
}

// RewrittenTopic is a topic that has no partitions while it is written or adopted again. Its producers' batches are remembered, so
// clients must not conclude that it was deleted.
type RewrittenTopic struct {
	Name       string
	KafkaID    [16]byte
	Partitions int
}

// RewrittenTopics returns all such topics, in no order.
func (c *Catalog) RewrittenTopics() (all []RewrittenTopic) {
	for t := range c.PendingTopics() {
		isOpening := t.State == TopicOpening && t.Opened == 0 && t.Adopted != nil && t.Recreated
		if isOpening || t.RestoreSources != nil {
			all = append(all, RewrittenTopic{Name: t.Name, KafkaID: t.KafkaID(c.TopicSeed), Partitions: len(t.Groups)})
		}
	}
	if len(c.Adoption.Waiting) == 0 {
		return all
	}

	newest := make(map[string]RewrittenTopic)
	for _, deleted := range c.UnfinishedRestores() {
		if slices.Contains(c.Adoption.Waiting, deleted.Name) {
			newest[deleted.Name] = RewrittenTopic{Name: deleted.Name, KafkaID: c.DeletedID(deleted.Name), Partitions: len(deleted.Ends)}
		}
	}
	return slices.AppendSeq(all, maps.Values(newest))
}

// finishRestore is called when a topic of that name has been restored.
func (c *Catalog) finishRestore(name string) {
	for i := range c.names.finalEnds {
		if c.names.finalEnds[i].Name == name {
			c.names.finalEnds[i].RestoreSources = nil
		}
	}
}

// DeletedID returns the id that clients knew for the last deleted topic of a name, or zero.
func (c *Catalog) DeletedID(name string) (id [16]byte) {
	copy(id[:], c.names.remembered[name].ID)
	return id
}

// restoreRules are how a restore changes the verdicts of a partition. The zero value changes nothing.
type restoreRules struct {
	paused      bool  // the partition refuses new batches
	restoredEnd int64 // the batches below it are LastBatches
}

// rules returns those for a batch. transaction is the number of the batch's transaction, or 0.
func (g *Group) rules(tp TP, transaction uint64) (r restoreRules) {
	o := g.Topics[tp.Topic]
	if o == nil {
		return r
	}
	if o.Pause != nil {
		r.paused = transaction == 0 || transaction >= o.Pause.TransactionsBelow
	}
	if o.Continues {
		r.restoredEnd = o.AdoptedEnd(tp.Partition)
	}
	return r
}

// judgeBy is judge for a partition that may be paused or restored. A pause still recognizes a duplicate.
func (p *Partition) judgeBy(rules restoreRules, s kafkawire.Sender, offset, nowMs int64) PartResult {
	if !rules.paused {
		p.forgetIfOutOfOrder(s, rules.restoredEnd)
		return p.judge(s, offset, nowMs)
	}
	if n := p.producers.byID[s.ID]; n != 0 && s.Sequence >= 0 {
		if r := p.producers.row(n).check(s, offset); r.Verdict == Duplicate {
			return r
		}
	}
	return PartResult{Verdict: Rejected, Code: kerr.NotEnoughReplicas.Code}
}
