package rebuild

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/saved"
)

// divergedReason is the reason for the quarantine of a replica that a diverged state machine has written. Stored quarantines
// have it, so it must not change.
var divergedReason = repair.CauseDivergent.Reasonf("this node has applied other entries to it than the majority")

// QuarantineDiverged stores a quarantine for partitions of a suspended Raft group. Their new lanes begin with it.
func (r *Rebuilder) QuarantineDiverged(group uint32, partitions []fsm.TP) error {
	defer r.Replicas.Restart(group) // a feeder that hangs may have missed the whole suspension
	for _, tp := range partitions {
		if err := r.Notes.Quarantines.Add(tp, divergedReason); err != nil {
			return fmt.Errorf("store a quarantine: %w", err)
		}
	}
	return nil
}

// Diverged reports whether QuarantineDiverged has quarantined a partition, which is not rebuilt yet.
func (r *Rebuilder) Diverged(tp fsm.TP) bool {
	q, _ := r.Notes.Quarantines.Get(tp)
	return q.Reason == divergedReason
}

// ReviveTopics undoes the deletion of topics that only a diverged state machine has deleted. open has the catalog's topics, by id.
func (r *Rebuilder) ReviveTopics(ctx context.Context, open map[uint64]string) error {
	for _, id := range slices.Sorted(maps.Keys(open)) {
		revived, err := r.Topics.Revive(ctx, id, open[id])
		if err != nil {
			return err
		}
		if revived {
			r.Replicas.RestartAll() // the topic's lanes have ended in every Raft group
		}
	}
	return nil
}

// RestoreConfigs replaces the topic configs that only a diverged state machine has applied. open are the topics that the catalog
// has, by id. readTrusted calls its argument with the present state of each Raft group that is not in doubt.
func (r *Rebuilder) RestoreConfigs(ctx context.Context, open map[uint64]string, readTrusted func(func(*fsm.Group))) error {
	for id, name := range open {
		if err := r.Topics.RestoreConfig(ctx, id, name, func() *fsm.Open { return newestConfig(id, name, readTrusted) }); err != nil {
			return err
		}
	}
	return nil
}

// newestConfig returns a topic's config with the highest revision. The catalog gets it first, but this node's may lag.
func newestConfig(id uint64, name string, read func(func(*fsm.Group))) (newest *fsm.Open) {
	read(func(s *fsm.Group) {
		if s.HasTopic(id, name) {
			newest = topics.MergeOpens(newest, s.Topics[id])
		}
		if s.Catalog != nil && s.Catalog.HasTopic(id, name) {
			t := s.Catalog.Topics[id]
			newest = topics.MergeOpens(newest, &fsm.Open{Topic: id, Name: name, Config: t.Config, Revision: t.Revision})
		}
	})
	return newest
}

// SaveTopic saves all records of a topic that only a diverged state machine had. With remove, it then deletes the topic on the
// broker, and frees its id for the topic that the catalog may give it to.
func (r *Rebuilder) SaveTopic(ctx context.Context, id uint64, name string, remove bool) error {
	held, err := r.Topics.HoldBound(ctx, id, name)
	if held == nil {
		return err
	}
	defer held.Release()

	never := func(broker.TopicInfo) bool { return false }
	search := r.Saved.Search(saved.Topic{ID: id, Name: name, Broker: r.Searched, IsReplica: never, IsCopy: never,
		Partition: func(int32) (saved.Partition, bool) { return saved.Partition{}, false }}, saved.SaveAll)
	defer search.Close()
	if err := finishSearch(ctx, search, held); err != nil {
		return fmt.Errorf("save the records of topic %s: %w", name, err)
	}

	if !remove {
		return nil
	}
	if err := held.Unbind(ctx); err != nil {
		return fmt.Errorf("delete topic %s on the broker: %w", name, err)
	}
	return r.Notes.Quarantines.EndTopic(id)
}

// StoredDiverged returns Rebuilder.Diverged for the data_dir of a stopped node.
func StoredDiverged(dataDir string) (func(fsm.TP) bool, error) {
	path := filepath.Join(dataDir, store.FileName)
	if err := store.CheckExists(path); err != nil { // an empty file would hide the loss from the next start
		return nil, err
	}
	file, err := store.Open(path)
	if err != nil {
		return nil, err
	}

	quarantines, err := store.OpenQuarantines(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	return func(tp fsm.TP) bool {
		q, _ := quarantines.Get(tp)
		return q.Reason == divergedReason
	}, nil
}
