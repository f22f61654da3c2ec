package standalone

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/brokertest"
	"lockstep/proxy"
)

// promised is the age that nothing on the broker may exceed.
const promised = 10 * time.Second

// rig plays the node in front of an in-process broker, and runs a Keeper.
type rig struct {
	t        *testing.T
	fake     *kfake.Cluster
	toBroker broker.Config
	admin    *broker.Admin
	keeper   *Keeper
	stop     func()
	requests [128]atomic.Int64 // by API key

	mu          sync.Mutex
	catalog     *fsm.Group
	uuids       map[uint64][16]byte
	replicas    *changes.Journal[uint64]
	reads       int              // calls of Replica and Served
	ends        map[fsm.TP]int64 // of the partitions that are served
	version     uint64
	term        uint64
	since       time.Time
	mayRollBack bool
	noQuorum    bool
}

func inRig(t *testing.T, test func(r *rig)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fake, host := brokertest.Simulated(t)
		r := &rig{t: t, fake: fake, catalog: fsm.NewGroup(fsm.CatalogGroup), uuids: map[uint64][16]byte{}, ends: map[fsm.TP]int64{}, since: time.Now()}
		r.replicas = changes.New[uint64]()
		r.toBroker = broker.Config{BootstrapServer: brokertest.SimulatedAddr, Network: host, Logger: hclog.NewNullLogger()}
		r.admin = broker.NewAdmin(r.toBroker)
		defer r.admin.Close()
		fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
			r.requests[req.Key()].Add(1)
			return nil, nil, false
		})

		r.start()
		defer func() { r.stop() }()
		test(r)
	})
}

func (r *rig) start() {
	r.keeper = NewKeeper(r, r.toBroker, hclog.NewNullLogger())
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() { r.keeper.Run(ctx) })
	r.stop = func() {
		cancel()
		running.Wait()
		r.must(r.keeper.Close())
	}
}

func (r *rig) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return r.toBroker.Network.Dial(ctx, addr)
}

// pass lets simulated time pass.
func (r *rig) pass(d time.Duration) { watch.Pause(r.t.Context(), d) }

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// change is an entry of the catalog's Raft group.
func (r *rig) change(f func(c *fsm.Catalog)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.catalog.Catalog)
	r.catalog.Index++
}

// createTopic makes a topic of two partitions on the broker, with a node's configs.
func (r *rig) createTopic(name string) broker.TopicInfo {
	r.t.Helper()
	info, err := r.admin.CreateTopic(r.t.Context(), name, 2, map[string]string{"retention.ms": "-1", "cleanup.policy": "delete"})
	r.must(err)
	return info
}

// serve makes a topic of the broker the cluster's, with logs that end at offset 100.
func (r *rig) serve(id uint64, info broker.TopicInfo, config map[string]string) {
	r.change(func(c *fsm.Catalog) {
		c.PutTopic(&fsm.CatalogTopic{ID: id, Name: info.Name, Groups: []uint32{0, 0}, Config: config, EpochOffset: 7})
		r.replicas.Note(id)
		r.uuids[id] = info.UUID
		r.ends[fsm.TP{Topic: id}] = 100
		r.ends[fsm.TP{Topic: id, Partition: 1}] = 100
		r.version++
	})
}

// permissiveCatalog lets the commands of consumer groups pass every check.
type permissiveCatalog struct{ consumers.Catalog }

func (permissiveCatalog) HasPartition(fsm.TP) bool             { return true }
func (permissiveCatalog) IsCurrentTerm(uint64) bool            { return true }
func (permissiveCatalog) IsCoordinator(int, int64, int64) bool { return true }

// apply applies a command of package consumers.
func (r *rig) apply(command any) {
	r.t.Helper()
	r.change(func(c *fsm.Catalog) {
		if result, known := c.Consumers.Apply(consumers.Env{Catalog: permissiveCatalog{}}, command); !known || result.Code != 0 {
			r.t.Errorf("%T: %+v", command, result)
		}
	})
}

func (r *rig) commit(group string, topic uint64, partition int32, offset int64) {
	offsets := []consumers.OffsetToCommit{{TP: fsm.TP{Topic: topic, Partition: partition}, Offset: offset}}
	r.apply(&consumers.CommitOffsets{Commits: []consumers.OffsetCommit{{Group: group, RetentionMs: -1, Offsets: offsets}}})
}

func (r *rig) deleteGroup(name string) { r.apply(&consumers.DeleteGroup{Group: []byte(name)}) }

func (r *rig) commitOnBroker(group, topic string, offset int64) {
	r.t.Helper()
	_, err := r.admin.CommitOffsets(r.t.Context(), group, []broker.TopicOffset{{Topic: topic, Offset: offset}})
	r.must(err)
}

// expectSoon checks all of the broker's offsets after the promised time.
func (r *rig) expectSoon(want ...string) {
	r.t.Helper()
	r.pass(promised)
	r.expect(want...)
}

func (r *rig) expect(want ...string) {
	r.t.Helper()
	all, err := r.admin.AllOffsets(r.t.Context())
	r.must(err)
	var got []string
	for topic, offsets := range all {
		for _, o := range offsets {
			got = append(got, fmt.Sprintf("%s %s/%d=%d", o.Group, topic, o.Partition, o.Offset))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Fatalf("the broker has [%s], want [%s]", strings.Join(got, ", "), strings.Join(want, ", "))
	}
}

func (r *rig) allRequests() (n int64) {
	for i := range r.requests {
		n += r.requests[i].Load()
	}
	return n
}

func (r *rig) ReadCatalog(f func(*fsm.Group)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.catalog)
}

func (r *rig) CatalogCurrent(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.noQuorum {
		return context.DeadlineExceeded
	}
	return nil
}

func (r *rig) SharePositions(string) []proxy.SharePosition { return nil }

func (r *rig) Cluster() Cluster {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Cluster{ID: "c", Node: 1, Term: r.term}
}

func (r *rig) Defaults() map[string]string {
	return map[string]string{"retention.ms": "-1", "retention.bytes": "-1", "segment.ms": "1000"}
}

func (r *rig) Replica(topic uint64, config map[string]string) (Replica, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads++
	own := make(map[string]string)
	maps.Copy(own, config)
	uuid, exists := r.uuids[topic]
	return Replica{UUID: uuid, Config: own}, exists
}

func (r *rig) ChangedReplicas(seen *changes.Cursor) ([]uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.replicas.Since(seen)
}

func (r *rig) Served(tp fsm.TP) (int64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads++
	end, serves := r.ends[tp]
	return end, serves
}

func (r *rig) TopicsVersion() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.version
}

func (r *rig) BrokerRun() (time.Time, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.since, true
}

func (r *rig) MayRollBack() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mayRollBack
}
