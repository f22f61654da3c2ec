package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/durable"
)

// storeConfig describes the stores without the snapshots. fatal is called when the disk fails.
func (g *Group) storeConfig(fatal func(error)) storeConfig {
	cfg := g.n.cfg
	return storeConfig{dir: groupDir(cfg.DataDir, g.ID), kind: cfg.LogStore, segmentBytes: cfg.SegmentBytes,
		segmentAge: segmentSteps * cfg.Retention.ageStep(),
		timeout:    cfg.Timing.StoreTimeout, meter: &g.n.disk, logger: g.log.Named("store"), fatal: fatal, retain: g.share(cfg.Retention.LogRetainBytes),
		witness: cfg.Self.Witness, inFlight: appendsInFlight * uint64(cfg.Appends.Entries), group: g.ID, hooks: g.n.hooks}
}

// open opens and checks the stores of a member.
func (g *Group) open() (*stores, error) {
	c := g.storeConfig(g.n.diskFailed)
	c.files = g.n.files
	s, err := openStores(c)
	if err != nil {
		return nil, err
	}
	if err := g.openSnapshots(s); err != nil {
		return nil, errors.Join(err, s.close())
	}
	if err := g.guardApplied(s); err != nil {
		return nil, errors.Join(err, s.close())
	}
	if err := s.watchFiles(c); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// openSnapshots opens the snapshots and checks that nothing is missing on disk.
func (g *Group) openSnapshots(s *stores) error {
	incarnation := g.n.identity.Load().Incarnation
	var wrap func(raft.SnapshotStore) raft.SnapshotStore
	if hook := g.n.hooks.snaps; hook != nil {
		wrap = func(s raft.SnapshotStore) raft.SnapshotStore { return hook(g.ID, s) }
	}
	if err := s.openSnapshots(incarnation, g.log, wrap); err != nil {
		return err
	}
	return s.check(incarnation)
}

// prepare creates the stores of a node that is not a member yet. A bootstrap node writes the initial configuration to them. On any
// other node they stay empty until the leader replicates its log. prepare may be repeated until identity.json has Member set.
func (g *Group) prepare(initialConfig *raft.Configuration) (err error) {
	s, err := openStores(g.storeConfig(g.n.diskFailed))
	if err != nil {
		return err
	}
	// This is deferred because a failed write of the term ends the goroutine. The directories are synced so that a power cut
	// cannot lose the stores but keep identity.json, which is written next.
	defer func() {
		dir := groupDir(g.n.cfg.DataDir, g.ID)
		err = errors.Join(err, s.close(), durable.Sync(dir), durable.Sync(filepath.Dir(dir)), durable.Sync(g.n.cfg.DataDir))
	}()

	err = s.stable.Set([]byte(incarnationKey), []byte(g.n.identity.Load().Incarnation))
	if err == nil && initialConfig != nil {
		_, inmem := raft.NewInmemTransport(raft.ServerAddress(g.n.ownAddress()))
		err = raft.BootstrapCluster(g.raftConfig(nil), s.logs, s.stable, raft.NewDiscardSnapshotStore(), inmem, *initialConfig)
	}
	if err != nil {
		return fmt.Errorf("prepare Raft group %d: %w", g.ID, err)
	}
	return nil
}

// wipe removes the stores of an interrupted attempt to join. That is safe, because the node never voted with them.
func (g *Group) wipe() error {
	if err := os.RemoveAll(groupDir(g.n.cfg.DataDir, g.ID)); err != nil {
		return fmt.Errorf("reset Raft group %d: %w", g.ID, err)
	}
	return nil
}
