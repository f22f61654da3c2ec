package adopt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/adopt/decisions"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// An earlier cluster has stored its commit decisions on each broker, and some brokers have more than others. The adoption of a topic
// collects them from all brokers before it writes a marker. They stay until every topic is adopted, so a transaction gets the same
// outcome in all its topics and copies, and an interrupted adoption can be repeated.

// collectTimeout bounds the collection of the decisions, for which a node may read its broker's whole table.
const collectTimeout = time.Minute

// EarlierBroker is the local broker, as far as it has the state of an earlier cluster (broker.Admin).
type EarlierBroker interface {
	decisions.RowStore
	decisions.Committer
	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
	Producers(ctx context.Context, topic string, partitions int32) ([]broker.Producer, error)
}

// PartialTransaction is decisions.Partial, as an AdoptResult has it.
type PartialTransaction struct {
	ID         string   `json:"transactional_id,omitempty"`
	Partitions []string `json:"partitions,omitempty"`
	Groups     []string `json:"groups,omitempty"`
	Warning    []string `json:"warning"`
}

// collectDecisions asks all brokers. Their silence matters only if the topic turns out to be an earlier cluster's; see refuseUndecided.
func (a *Adopter) collectDecisions(ctx context.Context, p *adoptPlan) {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	p.excerpts, p.withoutExcerpt = askBrokers(ctx, a.brokers, earlierDecisionsCall, scanQuery{Name: p.request.Topic}, a.brokers.localExcerpt)

	members := a.node.Catalog().Voters()
	maps.DeleteFunc(p.withoutExcerpt, func(id int32, _ string) bool { return !slices.Contains(members, id) })
}

// refuseUndecided refuses an earlier cluster's topic if a broker that does not respond may have the only record of a commit. That
// commit may have records or offsets in any topic.
func (p *adoptPlan) refuseUndecided() error {
	if len(p.withoutExcerpt) == 0 || !p.isOfEarlierCluster() {
		return nil
	}
	_, lacksSource := p.withoutExcerpt[p.source]
	if !lacksSource && !p.excerpts.HadTransactions() && len(p.withOpen()) == 0 {
		return nil
	}
	return fmt.Errorf("adopt topic %s: any broker may have stored the earlier cluster's last commits, so all must respond%s; start "+
		"the node and its broker, or if that broker is lost, remove the node with `lockstep members remove`", p.request.Topic, describeSilent(p.withoutExcerpt))
}

func (p *adoptPlan) isOfEarlierCluster() bool { return p.scan.EpochOffset > 0 }

// findPartial also logs the transactions, because the operator's command may not get the result.
func (a *Adopter) findPartial(ctx context.Context, p *adoptPlan) (all []PartialTransaction) {
	if !p.isOfEarlierCluster() {
		return nil
	}
	found := p.excerpts.FindPartial(p.source, p.request.Topic)
	for _, name := range p.excerpts.AwaitedTopics() {
		if a.isLost(ctx, name) { // it has no adoption of its own that could name them
			found = append(found, p.excerpts.FindPartialWithout(name)...)
		}
	}

	for _, t := range found {
		all = append(all, PartialTransaction{t.ID, t.Partitions, t.Groups, t.Warning()})
		a.log.Warn("the copy to adopt may have only a part of committed transactions", "topic", p.request.Topic, "from", p.source,
			"transactional-id", hclog.Quote(t.ID), "partitions", t.Partitions, "groups", hclog.Fmt("%q", t.Groups))
	}
	return all
}

// isLost reports whether no broker that responds has a topic, and this cluster has not adopted it.
func (a *Adopter) isLost(ctx context.Context, name string) bool {
	if listed, _ := topicListing(a.node); slices.Contains(listed.Waiting, name) || a.node.TopicNamed(name) != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	byNode, _ := a.brokers.byNode(ctx, name)
	return len(worthAdopting(byNode)) == 0 && a.node.TopicNamed(name) == nil && !wasDeleted(a.node, name)
}

var earlierDecisionsCall = peercall.NewMethod[scanQuery, decisions.Excerpt](transport.MethodEarlierDecisions, "a request about the broker's topics")

// localExcerpt returns what the local broker knows of an earlier cluster's transactions in a topic. It need not have the topic.
func (b *BrokerTopics) localExcerpt(ctx context.Context, q scanQuery) (none decisions.Excerpt, err error) {
	if b.finisher == nil {
		return none, nil
	}
	state, clock, err := b.earlier.readWithClock(ctx)
	if err != nil {
		return none, err
	}
	info, err := b.finisher.Topic(ctx, q.Name)
	hasTopic := err == nil
	if errors.Is(err, broker.ErrNoTopic) {
		info = broker.TopicInfo{Name: q.Name, Partitions: math.MaxInt32}
	} else if err != nil {
		return none, fmt.Errorf("look the topic up: %w", err)
	}

	e := state.Decisions.Excerpt(info, clock)
	noted, isNoted := state.TopicOf(info)
	if isNoted {
		e.KafkaID = noted.KafkaID
		e.HadOneNode = state.CompletenessOf(noted).Certain
	}
	if !hasTopic || !isNoted && clock == (decisions.EarlierClock{}) {
		return e, nil
	}
	e.Logged, err = b.loggedProducers(ctx, info)
	return e, err
}

// loggedProducers returns the producers under whose ids nodes have written transactions.
func (b *BrokerTopics) loggedProducers(ctx context.Context, info broker.TopicInfo) ([]broker.Producer, error) {
	all, err := b.finisher.Producers(ctx, info.Name, info.Partitions)
	if errors.Is(err, broker.ErrUnsupported) { // no marker is known then
		all, err = b.finisher.OpenProducers(ctx, info.Name, info.Partitions)
	}
	return slices.DeleteFunc(all, func(p broker.Producer) bool { return !partlog.Writer{Producer: p.ID}.Valid() }), err
}

// endOpen finishes the transactions that an earlier cluster has committed in a topic, and aborts the other open ones.
func (b *BrokerTopics) endOpen(ctx context.Context, name string, decided decisions.Merged) error {
	if b.finisher == nil || len(decided.Committed) == 0 {
		return b.foreign.AbortOpen(ctx, name)
	}
	info, err := b.finisher.Topic(ctx, name)
	if err != nil {
		return fmt.Errorf("look the topic up: %w", err)
	}
	if t, err := b.foreign.Unbound(ctx, name); err != nil {
		return err
	} else if t != nil { // only the applier writes markers into the cluster's own topics
		if _, _, err := decided.Table().CommitOpen(ctx, b.finisher, info); err != nil {
			return err
		}
	}
	return b.foreign.AbortOpen(ctx, name)
}

// applyDecisions gives a scanned topic the offsets that an earlier cluster's transactions have committed in it, and says whether its
// open transactions are committed.
func (b *BrokerTopics) applyDecisions(ctx context.Context, name string, decided decisions.Merged, c *foreigntopics.Content) error {
	c.Offsets = withOffsets(c.Offsets, decided.Offsets, len(c.Partitions))
	if c.Open == "" || b.finisher == nil {
		return nil
	}

	info := broker.TopicInfo{Name: name, Partitions: int32(len(c.Partitions))}
	committed, undecided, err := decided.Table().FindOpen(ctx, b.finisher, info)
	if err != nil || len(committed) == 0 {
		return err
	}
	c.OnlyCommitted = len(undecided) == 0
	if c.OnlyCommitted {
		c.Open = fmt.Sprintf("a transaction that the earlier cluster has committed lacks its marker in partition %d", committed[0].Partition)
	} else {
		p := undecided[0]
		c.Open = fmt.Sprintf("producer %d has an open transaction in partition %d, from offset %d on, whose commit no broker has stored", p.ID, p.Partition, p.OpenFrom)
	}
	return nil
}

// withOffsets replaces the coordinator's offsets with the stored ones, which are never older. Another broker may have stored offsets
// in partitions that this copy does not have.
func withOffsets(all, stored []fsm.AdoptedOffset, partitions int) []fsm.AdoptedOffset {
	type place struct {
		group     string
		partition int32
	}
	replaced := make(map[place]bool)
	for _, o := range stored {
		replaced[place{string(o.Group), o.Partition}] = true
	}

	all = slices.DeleteFunc(all, func(o fsm.AdoptedOffset) bool { return replaced[place{string(o.Group), o.Partition}] })
	for _, o := range stored {
		if int(o.Partition) < partitions {
			all = append(all, o)
		}
	}
	return all
}
