package inventory

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/backup"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/transport/peercall"
)

const (
	confirmTimeout = 2 * time.Second
	askTimeout     = 3 * time.Second
	// shareGroupsAtOnce bounds the concurrent calls to one leader.
	shareGroupsAtOnce = 8
)

// facts are what a Snapshot is made of.
type facts struct {
	origin   Origin
	topics   map[string]*fsm.CatalogTopic
	groups   map[string]*storedGroup
	view     *proxy.View
	leaders  []int32 // by Raft group
	replicas func(group uint32, tp fsm.TP) (all, complete []int32)
	logs     map[fsm.TP]backup.Log
	reports  map[int32]response // by node
}

type response struct {
	report
	err error
}

// storedGroup is a copy of what the catalog has of a group.
type storedGroup struct {
	kind       string
	generation *consumers.Generation
	members    *consumers.ModernMembers
	offsets    []committedOffset

	// The leaders of a share group's partitions have its positions.
	positions      []proxy.SharePosition
	lacksPositions bool
}

type committedOffset struct {
	tp     fsm.TP
	offset int64
}

// gather reads committed offsets before log ends, as Kafka's tool does. In the other order a lag could be negative.
func (inv *Inventory) gather(ctx context.Context) *facts {
	node := inv.cfg.Node
	monitor := inv.cfg.Monitor

	f := &facts{origin: Origin{NodeID: inv.cfg.Self, Taken: time.Now()}}
	f.origin.Stale = !inv.confirmCatalog(ctx)
	inv.readCatalog(f)

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	leaders := backup.Live{Self: inv.cfg.Self, Node: node, Monitor: monitor, Views: inv.cfg.Views, SharePartitions: inv.cfg.SharePartitions}
	var asking sync.WaitGroup
	asking.Go(func() { f.logs, _ = leaders.Logs(ctx) }) // a warning counts the logs that are missing
	asking.Go(func() { f.reports = inv.askNodes(ctx) })
	asking.Go(func() { inv.askSharePositions(ctx, f.groups) })
	asking.Wait()

	published, _ := inv.cfg.Views.Published()
	f.leaders = published.Leaders
	f.view = inv.cfg.Views.View()
	f.replicas = safety.Count(safety.Observe(node, monitor.Announcements(), f.view.CatalogReady)).Replicas
	return f
}

// confirmCatalog reports whether the local catalog is current. It waits for no election.
func (inv *Inventory) confirmCatalog(ctx context.Context) bool {
	if inv.cfg.Node.Catalog().Leader.Get() == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	return inv.cfg.Requests.CatalogCurrent(ctx) == nil
}

// readCatalog takes the lock once for each group, because Produce in Raft group 0 waits for it.
func (inv *Inventory) readCatalog(f *facts) {
	catalog := inv.cfg.Node.Catalog()

	var topics []*fsm.CatalogTopic
	var groups []string
	catalog.Read(func(s *fsm.Group) {
		topics = slices.Collect(maps.Values(s.Catalog.Topics))
		groups = slices.Collect(maps.Keys(s.Catalog.Consumers.Groups))
	})

	f.topics = make(map[string]*fsm.CatalogTopic, len(topics))
	for _, t := range topics {
		if t.State != fsm.TopicDeleting && t.Opened > 0 {
			f.topics[t.Name] = t
		}
	}

	f.groups = make(map[string]*storedGroup, len(groups))
	for _, name := range groups {
		catalog.Read(func(s *fsm.Group) {
			if g := s.Catalog.Consumers.Groups[name]; g != nil {
				f.groups[name] = copyGroup(g)
			}
		})
	}
}

func copyGroup(g *consumers.Group) *storedGroup {
	stored := &storedGroup{kind: kindOf(g), generation: g.Generation, members: g.Members}
	stored.offsets = make([]committedOffset, 0, len(g.Offsets))
	for tp, o := range g.Offsets {
		if o.Offset >= 0 { // clients commit -1 for "none"
			stored.offsets = append(stored.offsets, committedOffset{tp, o.Offset})
		}
	}
	return stored
}

func (inv *Inventory) askNodes(ctx context.Context) map[int32]response {
	alive := slices.Collect(maps.Keys(inv.cfg.Monitor.Announcements()))
	return watch.Gather(alive, func(id int32) (r response) {
		if id == inv.cfg.Self {
			r.report, r.err = inv.ownReport(ctx, peercall.None{})
		} else {
			r.report, r.err = inventoryCall.Ask(ctx, inv.cfg.Node, id, peercall.None{})
		}
		return r
	})
}

func (inv *Inventory) askSharePositions(ctx context.Context, groups map[string]*storedGroup) {
	var asking sync.WaitGroup
	turns := make(chan struct{}, shareGroupsAtOnce)
	for name, g := range groups {
		if g.kind != typeShare {
			continue
		}

		turns <- struct{}{}
		asking.Go(func() {
			positions, err := inv.cfg.SharePartitions.SharePositions(ctx, name)
			g.positions = positions
			g.lacksPositions = err != nil
			<-turns
		})
	}
	asking.Wait()
}
