// Package inventory lists topics and groups for operators: lockstep topics, lockstep groups and the status page.
//
// Names, members and committed offsets come from the local catalog. Log ends and rates come from the leaders, sizes from the
// brokers, and the groups' states from the coordinator. If one of them does not respond, its part is unknown.
package inventory

import (
	"context"
	"sync"
	"time"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/requests"
)

const (
	// MaxAge is how long all readers share one Snapshot.
	MaxAge = 2 * time.Second
	// sizesMaxAge is the shortest pause between two requests to the broker, however many nodes ask.
	sizesMaxAge = 5 * time.Second
)

// Sizes are bytes on a broker's disks, by topic and partition.
type Sizes = map[string]map[int32]int64

// Config of an Inventory.
type Config struct {
	Self            int32
	Node            *raftnode.Node
	Monitor         *monitor.Monitor
	Views           *clientview.Publisher
	Requests        *requests.Requests
	SharePartitions *sharepartition.Manager
	// Sizes asks the local broker. It is nil on a witness.
	Sizes func(context.Context) (Sizes, error)
}

// Inventory takes snapshots on demand. Any goroutine may call Snapshot.
type Inventory struct {
	cfg       Config
	snapshots *cache[Snapshot]
	sizes     *cache[brokerSizes]
	meter     meter
}

// New returns the Inventory of a node that is not open yet.
func New(cfg Config) *Inventory {
	inv := &Inventory{cfg: cfg}
	inv.snapshots = newCache(MaxAge, func(ctx context.Context) *Snapshot { return newSnapshot(inv.gather(ctx)) })
	inv.sizes = newCache(sizesMaxAge, inv.askBroker)

	inventoryCall.Handle(cfg.Node, inv.ownReport)
	return inv
}

// Run takes the snapshots that are asked for, and measures the rates, until ctx ends.
func (inv *Inventory) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { inv.snapshots.run(ctx) })
	wg.Go(func() { inv.sizes.run(ctx) })
	wg.Go(func() { inv.meter.run(ctx, inv.cfg.Node) })
	wg.Wait()
}

// Snapshot returns a recent snapshot. If ctx ends first, it returns the error together with the previous snapshot, or with nil.
func (inv *Inventory) Snapshot(ctx context.Context) (*Snapshot, error) { return inv.snapshots.get(ctx) }
