package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/internal/sys/words"
)

// A broker exchange swaps a node's broker, and with it all of that node's replicas at once. So the other brokers verify their
// replicas first, as they do before a rebuild. Package exchange has the steps.

// catchUpTimeout is how long the other brokers have to store the entries that were applied when the check began.
const catchUpTimeout = 3 * time.Second

const (
	// reuseAfterFailure is how long the verification of a failed attempt remains valid for the next attempt.
	reuseAfterFailure = 10 * time.Minute
	// reuseAfterSuccess is how long a successful verification remains valid. A later step of the exchange may fail, and the command
	// then repeats its request.
	reuseAfterSuccess = time.Minute
	// If a verification takes longer than confirmAfter, a second pass verifies the records that were written in the meantime.
	confirmAfter = time.Minute
)

// LogEnd asks the local broker where a log starts and ends.
type LogEnd func(ctx context.Context, topic string, partition int32) (start, end int64, err error)

// ExchangeReadiness is the membership state that decides whether this node may exchange its broker.
type ExchangeReadiness struct {
	Drained bool
	// Brokers are the other members with a broker; DrainedOthers is the subset that is drained of leadership.
	Brokers, DrainedOthers []int32
	// Quarantined names the topics with a damaged replica on the local broker.
	Quarantined string
	// Changing describes a pending membership change, or says that this node is not a member yet.
	Changing string
}

// ExchangeReadiness catches up with the catalog's leader, and then returns the current state. It is safe for concurrent use.
func (c *Controller) ExchangeReadiness(ctx context.Context) (s ExchangeReadiness, _ error) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return s, fmt.Errorf("this needs a majority of the nodes: %w", err)
	}
	_, nodes := c.node.CatalogNodes()
	for _, id := range c.node.WithBroker(slices.Sorted(maps.Keys(nodes))) {
		switch n := nodes[id]; {
		case id == c.cfg.Self:
			s.Drained = n.Drained
		case n.State == fsm.NodeMember:
			s.Brokers = append(s.Brokers, id)
			if n.Drained {
				s.DrainedOthers = append(s.DrainedOthers, id)
			}
		}
	}
	s.Changing = strings.Join(pendingChanges(nodes), ", ")
	if nodes[c.cfg.Self] == nil || !c.node.Member() {
		s.Changing = fmt.Sprintf("node %d is not a member yet", c.cfg.Self)
	}
	var names []string
	for _, d := range c.applier.Damaged() {
		names = append(names, d.Name)
	}
	s.Quarantined = words.List(slices.Compact(slices.Sorted(slices.Values(names))), maxNamed)
	return s, nil
}

// VerifyPeerReplicas returns nil if all other members are healthy, and their brokers have verified their replicas up to the current
// log end offsets. It blocks while they read the data that they have not verified recently.
func (c *Controller) VerifyPeerReplicas(ctx context.Context, logEnd LogEnd) error {
	_, nodes := c.node.CatalogNodes()
	others := raftnode.Without(c.node.Catalog().Voters(), c.cfg.Self)
	fit := func() error { return errors.Join(c.unfit(others, c.view.Announcements())...) }
	if err := fit(); err != nil {
		return err
	}
	var marks reaper
	for begun := time.Now(); ; {
		why := c.whyMayHoldOnlyCopy(&marks, c.cfg.Self, nodes, c.view.Announcements())
		if why == "" {
			break
		}
		if time.Since(begun) > catchUpTimeout || !watch.Pause(ctx, retryEvery) {
			return errors.New(why)
		}
	}
	return c.verifyTopics(ctx, fit, byPeer, func(ctx context.Context, t *fsm.CatalogTopic, local []localPartition, copies copiesByNode) error {
		starts, err := highestStarts(local, copies)
		if err != nil {
			return err
		}
		if err := c.compareStarts(ctx, t, starts, logEnd); err != nil {
			return err
		}
		return c.compareLastValues(ctx, local)
	})
}

// compareLastValues detects batches that a peer has lost from the middle of a compacted log. Verification cannot detect this
// loss, because it looks like compaction.
func (c *Controller) compareLastValues(ctx context.Context, local []localPartition) error {
	for _, p := range local {
		if !c.applier.Ready(p.tp(), 0) { // a quarantined replica fails a separate check
			continue
		}

		only, err := c.applier.OnlyHere(ctx, p.tp())
		if err != nil {
			return fmt.Errorf("partition %d: compare the last values of its keys: %w", p.number, err)
		}
		if offset, found := only.First(); found {
			return fmt.Errorf("partition %d: another broker is missing the latest record of a key, at offset %d: see lockstep status", p.number, offset)
		}
	}
	return nil
}

// peerStart is where a log starts on a node's broker.
type peerStart struct {
	node   int32
	offset int64
}

// highestStarts returns each partition's highest log start offset among the peers, if all have verified their replicas.
func highestStarts(local []localPartition, copies copiesByNode) (map[int32]peerStart, error) {
	starts := make(map[int32]peerStart)
	for _, p := range local {
		if len(p.others) == 0 {
			return nil, fmt.Errorf("no other broker has partition %d", p.number)
		}

		for _, id := range p.others {
			got := copies[id][p.tp()]
			if got.is != copyVerified {
				return nil, fmt.Errorf("node %d: %w", id, got.why)
			}
			if got.start > starts[p.number].offset {
				starts[p.number] = peerStart{id, got.start}
			}
		}
	}
	return starts, nil
}

// compareStarts fails if a peer's log starts later than the local one, and retention does not explain it. The peer has then
// lost its oldest records, possibly after it verified them.
func (c *Controller) compareStarts(ctx context.Context, t *fsm.CatalogTopic, starts map[int32]peerStart, logEnd LogEnd) error {
	local, err := c.localPartitions(t.ID) // reread: retention may have advanced the log start
	if err != nil {
		return err
	}
	for _, p := range local {
		other := starts[p.number]
		if other.offset <= p.start {
			continue
		}
		if own, _, err := logEnd(ctx, t.Name, p.number); err != nil {
			return err
		} else if other.offset > own {
			return fmt.Errorf("node %d: partition %d: its broker is missing offsets %d to %d", other.node, p.number, max(own, p.start), other.offset-1)
		}
	}
	return nil
}

// VerifyOwnReplicas returns nil if this node is healthy, and its broker's replicas are verified up to the current log end
// offsets. logEnd queries the broker itself: just after an exchange, the node may still have the old broker's offsets cached.
func (c *Controller) VerifyOwnReplicas(ctx context.Context, logEnd LogEnd) error {
	fit := func() error {
		own := c.view.Announcements()[c.cfg.Self]
		for i := 0; own != nil && i < len(own.Groups); i++ {
			if err := checkOnline(c.cfg.Self, &own.Groups[i]); err != nil {
				return err
			}
		}
		if why := announce.UnhealthyReason(own); why != "" {
			return fmt.Errorf("node %d %s", c.cfg.Self, why)
		}
		return nil
	}
	onlySelf := func(all []localPartition) map[int32][]localPartition {
		return map[int32][]localPartition{c.cfg.Self: all}
	}
	return c.verifyTopics(ctx, fit, onlySelf, func(ctx context.Context, t *fsm.CatalogTopic, local []localPartition, copies copiesByNode) error {
		for _, p := range local {
			if got := copies[c.cfg.Self][p.tp()]; got.is != copyVerified {
				return got.why
			}
			if _, end, err := logEnd(ctx, t.Name, p.number); err != nil {
				return err
			} else if end < p.end {
				return fmt.Errorf("partition %d: the broker's log ends at offset %d of %d", p.number, end, p.end)
			}
		}
		return nil
	})
}

type (
	copiesByNode map[int32]map[fsm.TP]peerCopy
	// verifiers says which node must verify which of the partitions.
	verifiers func([]localPartition) map[int32][]localPartition
	// topicCheck judges the results for one topic.
	topicCheck func(context.Context, *fsm.CatalogTopic, []localPartition, copiesByNode) error
)

// exchangeWait remembers when an operator started to wait for an exchange. The command repeats its request after each failure,
// and data that was verified since the start need not be read again.
type exchangeWait struct {
	mu           sync.Mutex
	since, until time.Time
}

func (w *exchangeWait) begin() (since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if time.Now().After(w.until) {
		w.since = time.Now()
	}
	return w.since
}

func (w *exchangeWait) end(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.until = time.Now().Add(reuseAfterSuccess)
	if err != nil {
		w.until = time.Now().Add(reuseAfterFailure)
	}
}

// verifyTopics asks the nodes that who selects to verify all local partitions, and passes each topic's results to check. It polls
// the health check fit, and aborts if fit fails.
func (c *Controller) verifyTopics(ctx context.Context, fit func() error, who verifiers, check topicCheck) (err error) {
	since := c.exchangeWait.begin()
	defer func() { c.exchangeWait.end(err) }()

	if err := fit(); err != nil {
		return err
	}
	ctx, stop := withPeriodicCheck(ctx, retryEvery, fit)
	defer stop()

	began := time.Now()
	err = c.verifyTopicsOnce(ctx, since, who, check)
	if err == nil && time.Since(began) > confirmAfter {
		err = c.verifyTopicsOnce(ctx, since, who, check)
	}
	if err != nil {
		return err
	}
	return fit()
}

// verifyTopicsOnce runs one pass, up to the current log end offsets. Each node is asked about all topics together.
func (c *Controller) verifyTopicsOnce(ctx context.Context, since time.Time, who verifiers, check topicCheck) error {
	topics := c.openTopics()
	byTopic := make(map[uint64][]localPartition)
	var all []localPartition
	for _, t := range topics {
		local, err := c.localPartitions(t.ID)
		if err != nil && !errors.Is(err, errNotHeld) {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
		byTopic[t.ID] = local
		all = append(all, local...)
	}

	asked := who(all)
	copies := watch.Gather(slices.Collect(maps.Keys(asked)), func(id int32) map[fsm.TP]peerCopy {
		return c.verificationBy(id, since).run(ctx, asked[id])
	})

	for _, t := range topics {
		if len(byTopic[t.ID]) == 0 {
			continue
		}

		err := check(ctx, t, byTopic[t.ID], copies)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err == nil {
			continue
		}
		if _, now := c.localPartitions(t.ID); !errors.Is(now, errNotHeld) { // a topic that was deleted meanwhile is no error
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	return nil
}

// openTopics returns the ids and names of the catalog's topics.
func (c *Controller) openTopics() (all []*fsm.CatalogTopic) {
	c.node.Catalog().Read(func(g *fsm.Group) {
		for _, id := range slices.Sorted(maps.Keys(g.Catalog.Topics)) {
			all = append(all, &fsm.CatalogTopic{ID: id, Name: g.Catalog.Topics[id].Name})
		}
	})
	return all
}
