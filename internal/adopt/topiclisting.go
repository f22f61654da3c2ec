package adopt

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// The leader of the catalog lists the topics that brokers held before Lockstep, and records which await adoption. So every node
// can give clients a retriable error for them, even while their broker is down.

const (
	// firstListingEvery is the pause between attempts in a new cluster, whose clients wait.
	firstListingEvery = 100 * time.Millisecond
	// firstListingWait is how long the creation of a topic waits for the initial listing. It covers a node that has just joined.
	firstListingWait = time.Second
	// quietListingEvery applies while no topic awaits adoption. Only a client that bypasses the nodes can add one then.
	quietListingEvery = time.Minute
	// maxWaitingBytes bounds the names in the catalog. Names beyond it are protected only while their broker is up.
	maxWaitingBytes = 256 << 10
)

// topicListing returns the listing in the catalog, and whether the initial one is still awaited.
func topicListing(n *raftnode.Node) (s fsm.Adoption, awaited bool) {
	n.Catalog().Read(func(g *fsm.Group) {
		s = g.Catalog.Adoption
		awaited = g.Catalog.BrokersUnasked()
	})
	return s, awaited
}

// topicLister keeps the catalog's topic listing up to date. It belongs to adoptLoop's goroutine.
type topicLister struct {
	adopter *Adopter
	at      time.Time // of the last listing
	silent  []int32   // the nodes that did not respond then
}

// due reports whether the brokers must be asked.
func (l *topicLister) due() bool {
	known, _ := topicListing(l.adopter.node)
	announced := l.adopter.view.Announcements()
	return !known.Done || len(known.Waiting) > 0 || time.Since(l.at) > quietListingEvery ||
		slices.ContainsFunc(l.silent, func(id int32) bool { return announced[id] != nil && announced[id].Broker.Up })
}

// note commits the brokers' topics to the catalog, if they have changed.
func (l *topicLister) note(ctx context.Context, r *ForeignReport) error {
	l.at = time.Now()
	l.silent = slices.Collect(maps.Keys(r.Silent))
	known, _ := topicListing(l.adopter.node)
	missing := l.adopter.brokers.unlisted(r.Silent)
	l.adopter.unlisted.Set(missing)
	if !known.Done && missing != "" {
		return nil
	}
	var deleted []string
	waiting := l.adopter.stillRestored(known.Waiting)
	if len(r.Silent) > 0 { // keep the names that an unreachable broker may hold
		waiting = slices.Clone(known.Waiting)
	}
	for _, t := range r.Topics {
		if t.State == CopyDeleted {
			deleted = append(deleted, t.Name)
		} else if t.State != CopyAside {
			waiting = append(waiting, t.Name)
		}
	}
	l.adopter.deleted.Set(deleted)
	l.adopter.unfinished.Set(slices.DeleteFunc(slices.Clone(r.Topics), func(t ForeignTopic) bool { return t.State != CopyUnfinished }))
	waiting = boundedNames(waiting)
	if known.Done && slices.Equal(waiting, known.Waiting) {
		return nil
	}
	_, err := l.adopter.requests.Submit(ctx, fsm.CatalogGroup, fsm.KindNoteBrokerTopics, fsm.NoteBrokerTopics{Waiting: waiting})
	if err != nil {
		l.at = time.Time{} // it is due again
	}
	return err
}

// boundedNames sorts names, and keeps as many as the catalog should have.
func boundedNames(names []string) []string {
	slices.Sort(names)
	names = slices.Compact(names)
	size := 0
	for i := 0; i < len(names); i++ {
		size += len(names[i]) + 3
		if size > maxWaitingBytes {
			names = names[:i]
		}
	}
	return names
}

func wasDeleted(n *raftnode.Node, name string) (deleted bool) {
	n.Catalog().Read(func(g *fsm.Group) { deleted = g.Catalog.DeletedName(name) })
	return deleted
}

// blocksCreation reports whether a broker's own topic blocks creating one of that name. An empty one without a topic id does so
// only if it was listed, because some brokers auto-create a topic when it is looked up.
func (b *BrokerTopics) blocksCreation(t *foreigntopics.ForeignTopic) bool {
	known, awaited := topicListing(b.node)
	return !t.Empty() || !wasDeleted(b.node, t.Name) && (t.CopyID != "" || awaited || slices.Contains(known.Waiting, t.Name))
}

// unlisted names the unreachable nodes for which a new cluster waits, "" if there is none. A founding node that has
// never been up counts only if topics are adopted automatically: a cluster begins with a majority.
func (b *BrokerTopics) unlisted(silent map[int32]string) string {
	var missing []string
	for _, id := range slices.Sorted(maps.Keys(silent)) {
		if b.awaitAll || id == b.self || b.node.KnowsIncarnation(id) {
			missing = append(missing, fmt.Sprintf("node %d: %s", id, silent[id]))
		}
	}
	return strings.Join(missing, "; ")
}

// refuseUntilListed refuses a new topic for now if an unreachable broker may hold one of that name. Admin clients retry after
// NOT_CONTROLLER.
func (b *BrokerTopics) refuseUntilListed(ctx context.Context, name string, silent map[int32]string) *proxy.KafkaError {
	if len(silent) == 0 {
		return nil
	}
	missing := b.unlisted(silent)
	if missing != "" {
		b.awaitFirstListing(ctx)
	}

	known, unlisted := topicListing(b.node)
	if _, waiting := slices.BinarySearch(known.Waiting, name); waiting {
		return proxy.Errorf(kerr.NotController, "a broker that is down now holds a topic %q from before lockstep", name)
	}
	if unlisted && missing != "" {
		return proxy.Errorf(kerr.NotController, "no topic is created before every broker has been asked for its existing topics (%s)", missing)
	}
	return nil
}

// awaitFirstListing waits briefly for the initial listing. A node can be ready before that, and before it has heard of its peers' brokers.
func (b *BrokerTopics) awaitFirstListing(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, firstListingWait)
	defer cancel()
	watch.Until(ctx, b.node.Catalog().CatalogChanged().Changed, func(uint64) bool {
		_, awaited := topicListing(b.node)
		return !awaited
	})
}

// Findings reports pending adoptions for lockstep status. Only the catalog's leader does, so that they appear once.
func (a *Adopter) Findings() []finding.Finding {
	if why := a.unadoptedACLs.Get(); why != "" {
		return []finding.Finding{finding.New(finding.AccessDiffers, "its broker's ACLs or quotas were not adopted, and other brokers "+
			"would not have them (%s)", why).
			As(finding.Problem).WithNext("set them through this node, and restart it")}
	}
	if a.brokers == nil || a.node.Catalog().Leading.Get() == nil {
		return nil
	}

	unfinished := a.unfinished.Get()
	switch known, awaited := topicListing(a.node); {
	case awaited && a.cfg.TakeOver != nil:
		return []finding.Finding{finding.New(finding.TakingOver, "clients wait until it has taken over from its broker: %s", a.takeOverProgress())}
	case awaited:
		return []finding.Finding{finding.New(finding.TakingOver, "no topic is created before every broker has been asked for its "+
			"existing topics: %s",
			cmp.Or(a.unlisted.Get(), "that is under way"))}
	case len(unfinished) > 0 && len(known.Waiting) > 0:
		return append(a.deletedWarnings(), unfinishedWarning(unfinished))
	case len(known.Waiting) == 0, a.anyRestores():
		return a.deletedWarnings()
	case a.cfg.TakeOver != nil:
		return append(a.deletedWarnings(), finding.New(finding.TakingOver, "clients wait for %d topics that are not adopted, such as %s", len(known.Waiting), known.Waiting[0]).
			WithNext("run lockstep adopt with the topic's name, which says why"))
	default:
		return append(a.deletedWarnings(), finding.New(finding.Unadopted, "%d topics from before lockstep wait for adoption, such as %s", len(known.Waiting), known.Waiting[0]))
	}
}
