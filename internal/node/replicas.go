package node

import (
	"context"
	"path/filepath"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/node/parts"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/saved"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/lifecycle"
	"lockstep/transport"
)

// replicas are the components beside the applier that keep the local broker's replicas. They all end with the applier's context.
type replicas struct {
	notes     *notes.Tables
	topics    *topics.Keeper
	fetcher   *repair.Fetcher
	scrubber  *repair.Scrubber
	rebuilder *rebuild.Rebuilder
	saved     *saved.Store
	segments  *staging.Area

	scrubbing      sync.WaitGroup
	passingLeaders *lifecycle.Task // Drain cancels it, so that the applier no longer delays or promises batches
}

// buildReplicas creates the applier and the components beside it. The monitor and the controller depend on them, so they are created
// later. The callbacks to those two run only once all are open.
func (n *Node) buildReplicas() (err error) {
	cfg := n.cfg
	r := &n.replicas
	log := n.log.Named("apply")
	r.saved, err = saved.Open(saved.Config{DataDir: cfg.DataDir, Limit: int64(cfg.Recovery.SaveBytes), Room: n.dataDirSpare, Logger: n.log.Named("saved")})
	if err != nil {
		return err
	}

	r.notes = new(notes.Tables)
	r.topics = topics.New(topics.Config{Self: cfg.Node.ID, Broker: n.broker, AwaitDefaults: true, Notes: r.notes.OfReplicas,
		Segments: n.replicas.segments, Logger: log})
	n.applier = apply.New(n.applierConfig())
	n.applier.AwaitDecision = n.departures.decisions.AwaitDecision
	r.fetcher = repair.NewFetcher(n.applier.Context(), n.copyConfig(), log.Named("copy"))

	local := &rebuild.Local{Broker: n.broker, Topics: r.topics, Notes: r.notes, Replicas: n.applier.Replicas(), Changes: n.applier.Changes(), Log: log}
	r.scrubber = repair.NewScrubber(local, repair.ScrubConfig{Broker: n.broker.scrubReaders, DataDir: cfg.DataDir, Interval: cfg.Recovery.ScrubInterval,
		BytesPerSecond: int64(cfg.Recovery.ScrubBytesPerSecond), AwaitLost: n.awaitLost}, log.Named("scrub"))
	r.rebuilder = &rebuild.Rebuilder{Local: local, Context: n.applier.Context(), Fetcher: r.fetcher, Scrubber: r.scrubber,
		Saved: r.saved, Searched: copiedBroker{n.broker}, ReadPeer: r.fetcher.ReadComplete}

	n.raft.Handle(transport.MethodCopyBatches, func(ctx context.Context, _ transport.Hello, payload []byte) ([]byte, error) {
		return r.fetcher.Serve(ctx, payload, n.applier.Replicas().Source)
	})
	return nil
}

func (n *Node) applierConfig() apply.Config {
	cfg := n.cfg
	return apply.Config{Broker: n.broker, Topics: n.replicas.topics, Notes: n.replicas.notes, DataDir: cfg.DataDir, Segments: n.replicas.segments,
		GroupBytes: cfg.ApplierBytes(), CopySession: n.broker.copySession, Refills: n.throttle.Writes, SpoolLimit: n.spoolLimit, Away: n.hostedElsewhere,
		LogDirs: cfg.Broker.LogDirs, TrustAfter: cfg.Broker.TrustAfter, Transactions: n.broker.transactions.examination(),
		OthersDurable:  func(group uint32, index uint64) bool { return n.parts.Monitor.OthersDurable(group, index) },
		AnotherDurable: func(group uint32, index uint64) bool { return n.parts.Monitor.AnotherDurable(group, index) },
		LagsAsFollower: func(group uint32) bool { return n.parts.Monitor.LagsAsFollower(group) },
		Awaited:        func(group uint32) bool { return n.raft.Group(group).Awaited() },
		Logger:         n.log}
}

func (n *Node) copyConfig() repair.CopyConfig {
	cfg := n.cfg
	return repair.CopyConfig{Self: cfg.Node.ID, Peers: copyPeers{n}, Broker: copiedBroker{n.broker}, Method: transport.MethodCopyBatches,
		Reads: n.throttle.Reads, Writes: n.throttle.Writes, Memory: cfg.CopyBytes(), BytesPerSecond: int64(cfg.Recovery.CopyBytesPerSecond),
		Sizes: n.logSizes, Spooled: n.applier.Replicas().SpooledAbove, RebuildPeers: n.rebuildPeers, Room: n.awaitRoom, Lose: n.loseOffsets,
		KeyFiles: repair.TempDir{Path: cfg.DataDir, Spare: n.dataDirSpare},
		Alone:    func() bool { return len(n.brokerNodes()) == 1 },
		Others:   func(tp fsm.TP) ([]int32, bool) { return n.parts.Monitor.OtherReplicas(tp) },
		Forget:   func(ctx context.Context, l fsm.Loss) error { return n.parts.Controller.ForgetLostBatches(ctx, l) },
		Loss:     func(tp fsm.TP) (fsm.Loss, bool) { return n.raft.AcceptedLoss(tp) }}
}

// copyPeers implements repair.Peers.
type copyPeers struct{ n *Node }

func (p copyPeers) Sources(tp fsm.TP) []int32 { return p.n.parts.Monitor.Sources(tp) }

func (p copyPeers) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	return p.n.parts.Monitor.Call(ctx, node, method, payload)
}

// logSizes implements repair.CopyConfig.Sizes.
func (n *Node) logSizes(ctx context.Context, topic uint64) ([]int64, error) {
	open := n.replicas.topics.Opened(topic)
	if open == nil {
		return nil, apply.ErrNotOpen
	}

	dirs, err := n.broker.LogDirs(ctx, open.Name, open.Total)
	sizes := make([]int64, open.Total)
	for partition := range open.Total {
		for _, dir := range dirs {
			sizes[partition] = max(sizes[partition], dir.Bytes[partition])
		}
	}
	return sizes, err
}

// readStretch reads batches of a partition from the broker of any node, including this one.
func (n *Node) readStretch(ctx context.Context, node int32, tp fsm.TP, from int64) (repair.Stretch, error) {
	return n.replicas.fetcher.Read(ctx, node, tp, from, n.applier.Replicas().Source)
}

// replicasForParts returns what the monitor, the controller and clients' requests need.
func (n *Node) replicasForParts() parts.Applier {
	a := n.applier
	return struct {
		*apply.Applier
		apply.Replicas
		*topics.Keeper
		*rebuild.Rebuilder
	}{a, a.Replicas(), n.replicas.topics, n.replicas.rebuilder}
}

// replicasForShares returns what share groups need.
func (n *Node) replicasForShares() sharepartition.Applier {
	return struct {
		*apply.Applier
		apply.Replicas
		*topics.Keeper
	}{n.applier, n.applier.Replicas(), n.replicas.topics}
}

func (n *Node) openReplicas() error {
	r := &n.replicas
	ctx := n.applier.Context()
	if err := r.notes.Open(n.cfg.DataDir); err != nil {
		return err
	}
	if err := r.topics.Open(ctx, r.notes.File); err != nil {
		return err
	}

	logs := make(map[uint32]apply.Log)
	for _, g := range n.raft.Groups() {
		logs[g.ID] = g.Log()
	}
	if err := n.applier.Open(logs, r.fetcher, r.scrubber); err != nil {
		return err
	}
	r.scrubbing.Go(func() { r.scrubber.Run(ctx) })
	r.scrubbing.Go(func() { r.scrubber.RunKeys(ctx, r.fetcher) })
	r.scrubbing.Go(func() { r.scrubber.RunGaps(ctx, r.fetcher) })
	return n.raft.WatchFile(filepath.Join(n.cfg.DataDir, store.FileName))
}

func (n *Node) closeReplicas() error {
	n.applier.Close()
	n.replicas.scrubbing.Wait()
	n.replicas.topics.Wait()
	return n.replicas.notes.Close()
}
