package server

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/requests"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// fakeCatalog is a coordinator of consumer groups on a catalog whose log takes
// everything at once.
type fakeCatalog struct {
	*coordinator.Coordinator
	tb      testing.TB
	elected atomic.Bool           // the View shows that when a request waits for it
	shared  watch.Value[[]string] // what share sessions were told

	mu     sync.Mutex // guards what follows
	state  *fsm.Group
	names  map[uint64]string                  // of topics
	staged map[string][]proxy.CommittedOffset // by consumer group, in place of what it has committed
	err    error                              // of every read of committed offsets
}

// coordinateAt makes the cluster's node the catalog's leader, which coordinates all consumer groups.
func coordinateAt(tb testing.TB, cluster *fakeCluster) *fakeCatalog {
	tb.Helper()
	c := &fakeCatalog{tb: tb, state: fsm.NewGroup(fsm.CatalogGroup), names: make(map[uint64]string)}
	topics := cluster.View().Topics
	for id := uint64(1); id <= uint64(topics.Len()); id++ {
		for _, t := range topics.All() {
			if t.ID == id {
				c.addTopic(t)
			}
		}
	}
	c.state.Catalog.FeatureLevel, c.state.Catalog.TopicSeed = fsm.FeatureLevel, 1<<56 // as of the cluster's topics
	settings := coordinator.Settings{MinSession: 10 * time.Millisecond, MaxSession: time.Hour, MaxSize: 100, MaxAssignedPartitions: 1 << 20,
		ConsumerHeartbeat: 50 * time.Millisecond, ConsumerMaxSize: 100, ConsumerSession: time.Hour, MaxEntryBytes: 8 << 20}
	var err error
	c.Coordinator, err = coordinator.New(1, nil, func() coordinator.Settings { return settings }, c, hclog.NewNullLogger())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	cluster.behave(func() { cluster.catalog = c })
	return c
}

// Propose implements coordinator.Log.
func (c *fakeCatalog) Propose(cmd fsm.Command, done func(fsm.Result, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, err := c.state.ApplyInTerm(1, c.state.Index+1, fsm.EncodeEntry(0, []fsm.Command{cmd}))
	if err == nil && len(r) != 1 {
		err = errors.New("no verdict")
	}
	if err != nil {
		go done(fsm.Result{}, err)
		return
	}
	go done(r[0], nil)
}

// HasGroup implements coordinator.Log.
func (c *fakeCatalog) HasGroup(group string) bool {
	_, known := c.committed(group)
	return known
}

// ConfirmLeadership implements coordinator.Log.
func (c *fakeCatalog) ConfirmLeadership(done func(error)) { go done(nil) }

func (c *fakeCatalog) committed(group string) (out []proxy.CommittedOffset, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.state.Catalog.Consumers.Groups[group]
	if g == nil {
		return nil, false
	}
	for tp, o := range g.Offsets {
		out = append(out, proxy.CommittedOffset{Topic: c.names[tp.Topic], Partition: tp.Partition, Offset: o.Offset,
			LeaderEpoch: o.LeaderEpoch.Kafka(), Metadata: o.Metadata})
	}
	slices.SortFunc(out, func(a, b proxy.CommittedOffset) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return out, true
}

func (c *fakeCluster) Coordinator() proxy.Coordinator {
	if catalog := c.coordinated(); catalog != nil {
		return requests.ForClients(catalog.Coordinator)
	}
	return nil
}

func (c *fakeCluster) AwaitCoordinator(context.Context) bool {
	catalog := c.coordinated()
	elected := catalog != nil && catalog.elected.Load()
	if elected {
		c.update(func(v *proxy.View) { v.Coordinator = v.Self })
	}
	return elected
}

func (c *fakeCluster) Gone(node int32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers.gone == node
}

func (c *fakeCluster) coordinated() *fakeCatalog {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.catalog
}

// addTopic enters a topic of the view. Ids follow the order of the calls, so a topic that a test
// has put into the view by itself takes no commits.
func (c *fakeCatalog) addTopic(t *proxy.Topic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.names[t.ID] = t.Name
	create := fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: t.Name, Partitions: int32(len(t.Partitions)), Groups: 1})
	if _, err := c.state.ApplyInTerm(1, c.state.Index+1, fsm.EncodeEntry(0, []fsm.Command{create})); err != nil {
		c.tb.Errorf("enter topic %s: %v", t.Name, err)
	}
}

func (c *fakeCluster) Committed(_ context.Context, groups []string) (map[string][]proxy.CommittedOffset, error) {
	catalog, out := c.coordinated(), make(map[string][]proxy.CommittedOffset)
	for _, name := range groups {
		if offsets, known := catalog.committed(name); known {
			out[name] = offsets
		}
	}
	catalog.mu.Lock()
	defer catalog.mu.Unlock()
	maps.Copy(out, catalog.staged)
	return out, catalog.err
}

func (c *fakeCluster) CommittedGroups(context.Context) ([]string, error) {
	catalog := c.coordinated()
	catalog.mu.Lock()
	defer catalog.mu.Unlock()
	return slices.Sorted(maps.Keys(catalog.state.Catalog.Consumers.Groups)), catalog.err
}
