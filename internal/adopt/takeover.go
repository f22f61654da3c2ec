package adopt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/lifecycle"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// In a takeover, a node that founds a cluster alone replaces its broker for clients that keep running. It accepts no client
// until it has adopted the broker's topics, offsets, producers and ACLs, so clients only see a slow restart. Every step is
// idempotent. The takeover ends when the catalog has the initial topic listing.

// TakeOver are the settings of topics.adopt: all.
type TakeOver struct {
	Founder bool // this node founded the cluster, and so takes over
	Broker  FormerBroker
	// Access enters the broker's ACLs and quotas in the catalog.
	Access func(ctx context.Context) error

	// Prescan is what the broker's scans continue, and PrescanFile fills it. Both may be nil.
	Prescan     *foreigntopics.Prescan
	PrescanFile PrescanFile

	MaxIDs int // transactions.max_ids
}

// FormerBroker reads the state that clients left on the local broker (foreigntopics.CoordinatorReader).
type FormerBroker interface {
	TransactionalIDs(ctx context.Context) ([]txnids.AdoptedTransactionalID, error)
	// AbortAndReadOffsets aborts the open transactions, and reads the offsets. Call done after the topics are read.
	AbortAndReadOffsets(ctx context.Context) (done func(), err error)
	// Inspect reads a topic, also one that is adopted.
	Inspect(ctx context.Context, name string) (*foreigntopics.Content, error)
}

const (
	// topicsAtOnce is how many topics are adopted at the same time. Most of that time is spent waiting.
	topicsAtOnce = 16
	// topicAttempts is how often a topic is tried before the other clients are served without it.
	topicAttempts = 5
	// idsAtOnce bounds the transactional ids in one entry.
	idsAtOnce = 200
	// lookupTimeout bounds the lookup of one topic. It queues behind the requests of all partitions that open meanwhile.
	lookupTimeout = 5 * time.Minute
	// leadersTimeout bounds the wait for the partitions' leaders. Clients without one try again.
	leadersTimeout = 5 * time.Second
)

// AwaitTakeOver returns when clients may be accepted. Any goroutine.
func (a *Adopter) AwaitTakeOver(ctx context.Context) {
	select {
	case <-a.takenOver:
	case <-ctx.Done():
	}
}

// mustTakeOver reports whether the takeover is pending. While the catalog is still unread, only a single node assumes so.
func (a *Adopter) mustTakeOver() bool {
	_, unlisted := topicListing(a.node)
	return unlisted && (len(a.node.Catalog().Servers()) <= 1 || a.node.FeatureLevel() > 0)
}

// served reports whether clients may be connected, so that a topic can get batches as soon as it is adopted.
func (a *Adopter) served() bool {
	known, _ := topicListing(a.node)
	return known.Done || watch.Closed(a.takenOver)
}

// takeOver returns when the catalog has its initial topic listing.
func (a *Adopter) takeOver(ctx context.Context) {
	if t := a.cfg.TakeOver; t == nil || !t.Founder {
		return
	}
	var began time.Time
	for logged := ""; a.mustTakeOver(); {
		err := a.mayTakeOver(ctx)
		if err == nil && a.mustTakeOver() {
			if began.IsZero() {
				began = time.Now()
				a.loadPrescan()
			}
			if err = a.takeEverything(ctx); err != nil && ctx.Err() == nil && err.Error() != logged {
				logged = err.Error()
				a.log.Warn("cannot take over from the broker yet; clients wait", "error", err)
			}
		}
		if err != nil {
			a.progress.Set(err.Error())
			if !watch.Pause(ctx, firstListingEvery) {
				return
			}
		}
	}
	if !began.IsZero() {
		read := a.dropPrescan()
		a.awaitLeaders(ctx)
		a.rejoinUntil.Set(time.Now().Add(rejoinWithin))
		a.log.Info("took over from the broker; clients are served", "took", time.Since(began).Round(time.Millisecond).String(), "read-bytes", read)
	}
}

func (a *Adopter) mayTakeOver(ctx context.Context) error {
	if own := a.view.Announcements()[a.cfg.Self]; own == nil || !own.Broker.Up {
		return errors.New("the broker does not respond yet")
	}
	return a.requests.CatalogCurrent(ctx)
}

func (a *Adopter) takeEverything(ctx context.Context) error {
	logging := lifecycle.Start(a.logProgress)
	defer logging.Stop()

	a.progress.Set("it reads ACLs, quotas and transactions")
	// First, because a default quota would throttle the node's reads until it has its own quota.
	access, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	if err := a.cfg.TakeOver.Access(access); isPermanent(err) {
		a.log.Error("the broker's ACLs or quotas were not adopted", "error", err)
		a.unadoptedACLs.Set(err.Error())
	} else if err != nil {
		return fmt.Errorf("adopt ACLs and quotas: %w", err)
	}
	// Before the abort, which bumps the producer epochs.
	if err := a.takeTransactionalIDs(ctx); isPermanent(err) {
		a.log.Error("the broker's transactional ids were not adopted", "error", err, "next", "start the transactional producers again")
	} else if err != nil {
		return fmt.Errorf("adopt transactional ids: %w", err)
	}
	done, err := a.cfg.TakeOver.Broker.AbortAndReadOffsets(ctx)
	if err == nil {
		defer done()
	} else if !isPermanent(err) { // permanent errors are reported for each topic
		return err
	}
	var whole sync.Map // the names of the topics that are adopted with their producers
	if err := a.takeTopics(ctx, &whole); err != nil {
		return err
	}
	if err := a.resumeProducers(ctx, &whole); err != nil {
		return err
	}
	left, err := a.brokers.foreign.Foreign(ctx) // the brokers of nodes that join are listed later
	if err != nil {
		return fmt.Errorf("list the broker's topics: %w", err)
	}
	if err := (&topicLister{adopter: a}).note(ctx, a.report(map[int32][]foreigntopics.ForeignTopic{a.cfg.Self: left}, nil)); err != nil {
		return err
	}
	return a.requests.CatalogCurrent(ctx)
}

// isPermanent reports whether another attempt would fail in the same way.
func isPermanent(err error) bool {
	refusal, refused := errors.AsType[*proxy.KafkaError](err)
	refused = refused && refusal.Code != fsm.CodeNotReserved // raced with another adoption of the name
	return broker.IsPermanent(err) || errors.Is(err, ErrNotAdoptable) || errors.Is(err, ErrConflict) || refused && !kerr.IsRetriable(kerr.ErrorForCode(refusal.Code))
}

func (a *Adopter) takeTransactionalIDs(ctx context.Context) error {
	ids, err := a.cfg.TakeOver.Broker.TransactionalIDs(ctx)
	if err != nil {
		return err
	}
	for some := range slices.Chunk(ids, idsAtOnce) {
		command := txnids.AdoptTransactionalIDs{IDs: some, MaxIDs: int32(a.cfg.TakeOver.MaxIDs)}
		if _, err := a.requests.Submit(ctx, fsm.CatalogGroup, fsm.KindAdoptTransactionalIDs, command); err != nil {
			return err
		}
	}
	return nil
}

// takeTopics adopts all that can be adopted. It fails if the broker goes down.
func (a *Adopter) takeTopics(ctx context.Context, whole *sync.Map) error {
	topics, err := a.brokers.foreign.Foreign(ctx)
	if err != nil {
		return fmt.Errorf("list the broker's topics: %w", err)
	}
	if p := a.cfg.TakeOver.Prescan; p != nil {
		p.Begin(ctx, topics)
	}

	var all errgroup.Group
	var adopted atomic.Int32
	all.SetLimit(topicsAtOnce)
	a.progress.Set(fmt.Sprintf("it reads %d topics", len(topics)))
	for _, t := range topics {
		all.Go(func() error {
			err := a.takeTopic(ctx, t.Name, whole)
			a.progress.Set(fmt.Sprintf("it has read %d of %d topics", adopted.Add(1), len(topics)))
			return err
		})
	}
	return all.Wait()
}

// takeTopic aborts nothing. The coordinator's transactions have ended by now, so one that is still open hangs. It may have been
// committed, and its topic waits for the operator.
func (a *Adopter) takeTopic(ctx context.Context, name string, whole *sync.Map) error {
	for attempt := 1; a.node.TopicNamed(name) == nil; attempt++ {
		_, err := a.Adopt(ctx, AdoptRequest{Topic: name, From: a.cfg.Self, prescan: a.cfg.TakeOver.Prescan})
		switch {
		case err == nil:
			whole.Store(name, true)
			return nil
		case ctx.Err() != nil || !a.cfg.Broker().Up || a.node.TopicNamed(name) != nil:
			return err // if the topic was entered, resumeProducers completes it on the retry
		case isPermanent(err) || attempt == topicAttempts:
			a.log.Error("a topic was not adopted, and its clients wait", "topic", name, "error", err, "next", "lockstep doctor names the remedy")
			return nil
		}
		watch.Pause(ctx, time.Duration(attempt)*firstListingEvery)
	}
	return nil
}

// resumeProducers adopts the producers of the topics that a failed attempt has entered in the catalog.
// It comes last, because such an entry may be committed after its attempt has ended.
func (a *Adopter) resumeProducers(ctx context.Context, whole *sync.Map) error {
	if err := a.requests.CatalogCurrent(ctx); err != nil {
		return err
	}
	var entered []*fsm.CatalogTopic
	a.node.Catalog().Read(func(g *fsm.Group) {
		for _, t := range g.Catalog.Topics {
			if _, done := whole.Load(t.Name); !done {
				entered = append(entered, t)
			}
		}
	})
	for _, t := range entered {
		content, err := a.cfg.TakeOver.Broker.Inspect(ctx, t.Name)
		if err == nil {
			err = a.requests.AwaitPartitions(ctx, t.ID, t.Name, len(t.Groups))
		}
		if err == nil {
			err = a.adoptProducers(ctx, t.Name, content)
		}
		if err != nil && !isPermanent(err) && !errors.Is(err, broker.ErrNoTopic) {
			return fmt.Errorf("adopt the producers of topic %s: %w", t.Name, err)
		}
	}
	return nil
}

// adoptProducers gives the partitions of an adopted topic their producer state, so that retries are recognised.
func (a *Adopter) adoptProducers(ctx context.Context, name string, content *foreigntopics.Content) error {
	t := a.node.TopicNamed(name)
	var all errgroup.Group
	all.SetLimit(64) // concurrent commands are batched into Raft entries
	for n, batches := range content.Senders {
		if t == nil || n >= len(t.Groups) || len(batches) == 0 {
			continue
		}
		all.Go(func() error {
			command := fsm.AdoptProducers{TP: fsm.TP{Topic: t.ID, Partition: int32(n)}, End: content.Partitions[n].End, Batches: batches}
			_, err := a.requests.Submit(ctx, t.Groups[n], fsm.KindAdoptProducers, command)
			return err
		})
	}
	return all.Wait()
}

// awaitLeaders waits until all partitions have leaders, because some clients retry rarely, or back off for seconds.
func (a *Adopter) awaitLeaders(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leadersTimeout)
	defer cancel()
	for v := range watch.Changes(ctx, a.view.Changed) {
		ready := v.CatalogReady && !v.Adoption.Unlisted && v.Coordinator >= 0 && (!v.Adoption.Transactional || v.Transactions || v.NoTransactions != "")
		for _, t := range v.Topics.All() {
			ready = ready && !slices.ContainsFunc(t.Partitions, func(p proxy.Partition) bool { return p.Leader < 0 })
		}
		if ready {
			return
		}
	}
}
