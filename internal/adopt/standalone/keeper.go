package standalone

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/broker"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

const (
	// A group's turn comes every shards*turnEvery, which is 7 s. A turn takes a second, which leaves two of the promised ten.
	shards    = 7
	turnEvery = time.Second
	period    = shards * turnEvery

	// requestsWithin bounds a step for one group that makes no progress, and one write of the state.
	requestsWithin = 20 * time.Second
	// loadWithin bounds the wait for a broker that is loading its groups.
	loadWithin = 2 * time.Minute
	// warnAfter is how long a write may keep failing before status shows it. A starting broker refuses writes for a while.
	warnAfter = time.Minute
)

// Node is what a Keeper reads. Any goroutine may call its methods.
type Node interface {
	// ReadCatalog calls f with this node's copy of the catalog's Raft group.
	ReadCatalog(f func(*fsm.Group))
	// ReadGroups calls f with this node's copy of each Raft group.
	ReadGroups(f func(*fsm.Group))
	// CatalogCurrent waits until the copy of the catalog has every acknowledged change.
	CatalogCurrent(ctx context.Context) error
	// SharePositions returns this node's copy of a share group's positions.
	SharePositions(group string) []proxy.SharePosition
	// Cluster returns all but the members and the time.
	Cluster() Cluster
	// Defaults returns the cluster's default topic configs. They are final once a Replica has a Config.
	Defaults() map[string]string

	// Replica describes the broker's copy of a topic that has the given configs in the catalog.
	Replica(topic uint64, config map[string]string) (r Replica, exists bool)
	// ChangedReplicas returns the topics whose Replica may have changed since a cursor, for example because the broker's topic was
	// created again. See changes.Journal.Since.
	ChangedReplicas(seen *changes.Cursor) (topics []uint64, complete bool)
	// Served returns the end of the broker's log, and whether that log is known to be a correct prefix of the partition.
	Served(tp fsm.TP) (end int64, serves bool)
	// TopicsVersion grows when the catalog's topics or members change, or the state of a replica does.
	TopicsVersion() uint64

	// BrokerRun returns since when the broker is up, and whether the Keeper is to write to it by itself.
	BrokerRun() (since time.Time, writable bool)
	// MayRollBack reports whether a migration may still be undone. The broker then has the only committed offsets that count.
	MayRollBack() bool
}

// Replica is the broker's copy of a topic.
type Replica struct {
	UUID [16]byte
	// Config is what the topic has on a broker without a node. It is nil until the cluster's defaults are known.
	Config map[string]string
}

// Keeper keeps one broker ready to go on alone.
type Keeper struct {
	// BeforeOffsets runs between reading offsets and writing them, and must succeed (decisions.Writer.Store). Set it before Run.
	BeforeOffsets func(context.Context) error

	node   Node
	log    hclog.Logger
	admins []*broker.Admin
	// busy has one token, whose holder owns copy.
	busy chan struct{}
	copy *brokerCopy // nil until it has been read from the running broker

	// failing has the groups in groupFindings, with their errors. It belongs to the holder of the token too.
	failing map[string]string

	failure       watch.Value[failure]
	groupFindings watch.Value[[]finding.Finding]
}

// brokerCopy is what the Keeper knows about the broker's content. It holds only for one run of the broker, which may come back with
// less, or be another one.
type brokerCopy struct {
	since   time.Time
	state   stateCopy
	groups  groupsCopy
	configs configsCopy
}

type failure struct {
	since time.Time
	err   error
}

// connections is how many groups are written at the same time. A broker handles one request of a connection at a time, and holds
// each commit back for some milliseconds.
const connections = 8

// NewKeeper returns a Keeper that has not connected yet.
func NewKeeper(node Node, toBroker broker.Config, log hclog.Logger) *Keeper {
	k := &Keeper{node: node, log: log, busy: make(chan struct{}, 1)}
	for range connections {
		k.admins = append(k.admins, broker.NewAdmin(toBroker))
	}
	return k
}

// Close closes the connections. Run must have returned.
func (k *Keeper) Close() (err error) {
	for _, a := range k.admins {
		err = errors.Join(err, a.Close())
	}
	return err
}

// Run returns when the context ends.
func (k *Keeper) Run(ctx context.Context) {
	ticker := time.NewTicker(turnEvery)
	defer ticker.Stop()
	for range watch.Each(ctx, ticker.C) {
		if !k.lock(ctx) {
			return
		}
		err := k.turn(ctx)
		k.reportGroups()
		k.unlock()
		if ctx.Err() == nil {
			k.noteFailure(err)
		}
	}
}

func (k *Keeper) lock(ctx context.Context) bool {
	select {
	case k.busy <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (k *Keeper) unlock() { <-k.busy }

// turn returns why the broker's state or group configs are not up to date, also if that is known from an earlier turn.
func (k *Keeper) turn(ctx context.Context) error {
	since, writable := k.node.BrokerRun()
	if !writable {
		k.copy = nil
		return nil
	}
	if k.copy == nil || !k.copy.since.Equal(since) {
		if err := k.load(ctx, since); err != nil {
			watch.Pause(ctx, time.Second)
			return ignoreWithoutQuorum(err)
		}
	}

	c := k.copy
	if !k.node.MayRollBack() {
		if k.writeDueGroups(ctx) {
			c.state.offsetsChanged = true
		}
		if c.configs.isDue() {
			c.configs.write(ctx, k.node, k.admins[0])
		}
	}
	if c.state.isDue(k.node.TopicsVersion()) {
		k.writeState(ctx)
	}
	return errors.Join(c.state.err, c.configs.err)
}

// errNoCatalog says that the node's catalog may be behind what the broker already has.
var errNoCatalog = errors.New("this node's catalog may be out of date")

// ignoreWithoutQuorum leaves a missing quorum to the findings that explain it.
func ignoreWithoutQuorum(err error) error {
	if errors.Is(err, errNoCatalog) {
		return nil
	}
	return err
}

// load waits for the catalog, because a node that replays its Raft log would move offsets back, and delete the newer groups.
func (k *Keeper) load(ctx context.Context, since time.Time) (err error) {
	k.copy = nil
	ctx, cancel := stall.WithTimeout(ctx, loadWithin)
	defer cancel()
	if err := k.node.CatalogCurrent(ctx); err != nil {
		return fmt.Errorf("%w: %w", errNoCatalog, err)
	}

	c := &brokerCopy{since: since}
	if c.state, err = loadState(ctx, k.admins[0]); err != nil {
		return err
	}
	if c.groups, err = loadGroups(ctx, k.node, k.admins[0]); err != nil {
		return err
	}
	k.copy = c
	return nil
}

// Flushed says what the broker has after Flush. The lists have group names, in alphabetical order.
type Flushed struct {
	Groups  int // groups whose offsets the broker has
	Offsets int // partitions, of all groups together
	Missing int // partitions with a committed offset that this broker does not serve
	// Again counts the records that a share group has finished, and that the broker will deliver again.
	Again int64
	// Occupied still have members on the broker.
	Occupied []string
	// Unsupported are share groups, and groups with configs, that the broker is too old for.
	Unsupported []string
	// Unserved have a committed offset that Missing counts.
	Unserved []string
	// Streams are streams groups that the broker has as classic groups, and is not known to convert safely.
	Streams []string
}

// Flush writes everything now, and reads the offsets back. It relies on nothing that was written earlier, and also serves a broker to
// which the Keeper does not write by itself. Any goroutine may call it.
func (k *Keeper) Flush(ctx context.Context) (Flushed, error) {
	if !k.lock(ctx) {
		return Flushed{}, context.Cause(ctx)
	}
	defer k.unlock()

	since, _ := k.node.BrokerRun()
	if err := k.load(ctx, since); err != nil {
		return Flushed{}, err
	}
	f, err := k.writeAllGroups(ctx)
	k.copy.configs.write(ctx, k.node, k.admins[0])
	k.copy.state.offsetsChanged = true
	k.writeState(ctx)

	f.Unsupported = sortedOnce(append(f.Unsupported, k.copy.configs.unsupported...))
	return f, errors.Join(err, k.copy.configs.err, k.copy.state.err)
}

func (k *Keeper) noteFailure(err error) {
	was := k.failure.Get()
	switch {
	case err == nil && was.err != nil:
		k.failure.Set(failure{})
	case err != nil && was.err == nil:
		k.log.Debug("cannot give the broker what it needs to go on alone yet", "error", err)
		k.failure.Set(failure{time.Now(), err})
	case err != nil:
		k.failure.Set(failure{was.since, err})
	}
}

// Findings are for status. Any goroutine may call it.
func (k *Keeper) Findings() []finding.Finding {
	f := k.failure.Get()
	if f.err == nil || time.Since(f.since) < warnAfter {
		return k.groupFindings.Get()
	}
	return append(slices.Clone(k.groupFindings.Get()),
		finding.New(finding.BrokerCannotGoAlone, "its broker could not go on alone with current offsets and configs: %s", oneLine(f.err)))
}

// oneLine keeps the first of several joined errors.
func oneLine(err error) string {
	first, _, _ := strings.Cut(err.Error(), "\n")
	return first
}

func sortedOnce(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
