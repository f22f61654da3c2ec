package adopt

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	adoptEvery = 5 * time.Second
	// adoptBackoff is the backoff after a failed adoption.
	adoptBackoff = time.Minute
)

// adoptLoop logs the local broker's foreign topics once. On the catalog's leader it also lists all brokers' topics, and with
// AutoAdopt adopts those whose copies do not conflict.
func (a *Adopter) adoptLoop(ctx context.Context) {
	every := cmp.Or(a.cfg.AdoptEvery, adoptEvery)
	warned := false
	done := false
	last := time.Now()
	auto := &autoAdopt{adopter: a, retryAt: make(map[string]time.Time)}
	lister := &topicLister{adopter: a}
	for pause := time.Duration(0); watch.Pause(ctx, pause); {
		_, awaited := topicListing(a.node)
		round := time.Since(last) >= every
		pause = every
		if awaited {
			pause = min(every, firstListingEvery)
			a.takeOver(ctx) // resumes a takeover that was unfinished when other nodes joined
		}
		if round {
			last = time.Now()
			done = done || a.cfg.Broker().Up && a.reportForeign(ctx, &warned)
		}
		if a.node.Catalog().Leading.Get() == nil {
			auto.lastSeen = nil
			lister.at = time.Time{} // stale by the time this node leads again
			continue
		}
		a.endAbandonedPauses(ctx)
		adopts := a.cfg.AutoAdopt && round
		if awaited && a.cfg.TakeOver != nil || !adopts && !lister.due() { // takeOver does the initial listing
			continue
		}
		r, err := a.Foreign(ctx)
		if err != nil {
			continue
		}
		if err := lister.note(ctx, r); err != nil {
			a.log.Debug("cannot note the topics that wait for adoption yet", "error", err)
		}
		if adopts {
			auto.adoptNext(ctx, r)
		}
	}
}

// reportForeign announces which of the local broker's topics an earlier Lockstep cluster wrote, and warns once of foreign topics.
// It returns false, to be called again, if the broker did not respond or still has topics of an earlier cluster.
func (a *Adopter) reportForeign(ctx context.Context, warned *bool) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	topics, err := a.brokers.foreign.Foreign(ctx)
	if err != nil {
		return false
	}
	var names, former []string
	for i := range topics {
		t := &topics[i]
		if a.node.TopicNamed(t.Name) != nil || a.brokers.restores(t.Name) || t.Unfinished {
			continue
		}
		names = append(names, t.Name)
		ours, err := a.brokers.foreign.Former(ctx, t)
		if err != nil {
			return false
		}
		if ours {
			former = append(former, t.Name)
		}
	}
	a.view.SetFormerTopics(former)
	if len(former) > 0 {
		if _, _, err := a.brokers.earlier.readWithClock(ctx); err != nil {
			a.log.Debug("cannot save the clock of an earlier cluster's decisions yet", "error", err)
		}
	}
	if len(names) > 0 && !*warned {
		a.log.Warn("the broker holds topics that are not lockstep's: clients do not see them until they are adopted; `lockstep adopt` lists them",
			"topics", len(names), "first", names[0])
	}
	*warned = true
	return len(former) == 0
}

// autoAdopt adopts topics without an admin request. It belongs to adoptLoop's goroutine.
type autoAdopt struct {
	adopter  *Adopter
	lastSeen map[string]ForeignTopic // topics by name
	retryAt  map[string]time.Time    // when to try a topic again that could not be adopted
}

// adoptNext adopts the topics whose copies do not conflict, if every broker responded and nothing was written to them
// since the last call. If a client still wrote to the broker directly, the copy would be quarantined.
func (a *autoAdopt) adoptNext(ctx context.Context, r *ForeignReport) {
	if len(r.Silent) > 0 {
		a.lastSeen = nil
		return
	}
	before := a.lastSeen
	a.lastSeen = make(map[string]ForeignTopic, len(r.Topics))
	for _, t := range r.Topics {
		a.lastSeen[t.Name] = t
		if ctx.Err() != nil || t.State != CopySingle && t.State != CopySame && t.State != CopyEmpty || !t.unchanged(before[t.Name]) || time.Now().Before(a.retryAt[t.Name]) {
			continue
		}
		if _, err := a.adopter.Adopt(ctx, AdoptRequest{Topic: t.Name, automatic: true}); err != nil && ctx.Err() == nil {
			a.retryAt[t.Name] = time.Now().Add(adoptBackoff)
			a.adopter.log.Warn("a topic that brokers hold was not adopted", "topic", t.Name, "error", err)
		}
	}
	maps.DeleteFunc(a.retryAt, func(name string, _ time.Time) bool { _, there := a.lastSeen[name]; return !there })
}

// unchanged says whether no copy was written to or replaced.
func (t *ForeignTopic) unchanged(before ForeignTopic) bool {
	return slices.EqualFunc(t.Copies, before.Copies, func(x, y ForeignCopy) bool {
		return x.Node == y.Node && x.topic.CopyID == y.topic.CopyID && slices.Equal(x.topic.Partitions, y.topic.Partitions)
	})
}
