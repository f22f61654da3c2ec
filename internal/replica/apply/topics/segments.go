package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/failpoint"
)

// An empty topic may be replaced by one that the broker loads from segment files. What a restart finds after a crash:
//
//	files staged, or sealed   the empty topic; the copy goes on
//	topic deleted             no topic: it is created, from the sealed files
//	topic created             an unbound topic that the staging area knows: it is bound
//	topic bound               the area's note, which is removed

// ErrNotEmpty means that the broker's topic cannot be replaced: it has records, or is not the bound one.
var ErrNotEmpty = errors.New("the broker's topic is not the empty one that this node created")

const ownerPrefix = "topic-"

// StagingKey names the staged files of a topic of the catalog.
func StagingKey(id uint64, name string) staging.Key {
	return staging.Key{Name: name, Owner: ownerPrefix + strconv.FormatUint(id, 10)}
}

// StagedTopic is the inverse of StagingKey. It reports false for the files of a restore.
func StagedTopic(key staging.Key) (id uint64, ok bool) {
	number, ok := strings.CutPrefix(key.Owner, ownerPrefix)
	id, err := strconv.ParseUint(number, 10, 64)
	return id, ok && err == nil
}

// Stage begins or continues the segment files that will replace an empty topic. It also returns that topic's id on the broker.
func (k *Keeper) Stage(ctx context.Context, want *fsm.Open) (*staging.Topic, [16]byte, error) {
	b, _ := k.bound.Get(want.Topic)
	info, err := k.emptyTopic(ctx, want.Name, b.UUID)
	if err != nil {
		return nil, b.UUID, err
	}

	config := make(map[string]string)
	k.mu.Lock()
	maps.Copy(config, k.defaults.all)
	k.mu.Unlock()
	maps.Copy(config, want.Config)

	files, err := k.segments.Stage(ctx, StagingKey(want.Topic, want.Name), info, config)
	return files, b.UUID, err
}

// ReplaceEmpty deletes the broker's empty topic with that id, and creates it again from its sealed files.
func (k *Keeper) ReplaceEmpty(ctx context.Context, id uint64, uuid [16]byte) error {
	h, err := k.Hold(ctx, id)
	if err != nil {
		return err
	}
	defer h.Release()

	if err := k.revoke(ctx, id); err != nil {
		return err
	}
	if _, err := k.emptyTopic(ctx, h.Open.Name, uuid); err != nil {
		return err
	}

	if err := k.broker.DeleteTopic(ctx, h.Open.Name); err != nil {
		return fmt.Errorf("delete the empty topic: %w", err)
	}
	failpoint.Hit(failpoint.SegmentsDeleted)
	return k.create(ctx, id, h.Open)
}

func (k *Keeper) emptyTopic(ctx context.Context, name string, uuid [16]byte) (broker.TopicInfo, error) {
	info, err := k.broker.Topic(ctx, name)
	if err != nil {
		return info, fmt.Errorf("look the topic up: %w", err)
	}

	ends, err := k.logEnds(ctx, name, info.Partitions)
	if err == nil && (info.UUID != uuid || foreigntopics.HasRecords(ends)) {
		err = ErrNotEmpty
	}
	return info, err
}

// createOnBroker creates a topic, from its files if they are sealed.
func (k *Keeper) createOnBroker(ctx context.Context, want *fsm.Open, config map[string]string) (broker.TopicInfo, error) {
	if k.segments == nil {
		return k.broker.CreateTopic(ctx, want.Name, want.Total, config)
	}
	return k.segments.CreateTopic(ctx, StagingKey(want.Topic, want.Name), want.Total, config)
}

func (k *Keeper) wasLoaded(id uint64, info broker.TopicInfo) bool {
	return k.segments.Loaded(StagingKey(id, info.Name), info)
}

// forgetLoaded removes what is left of a load, once its topic is bound. Otherwise the next creation would repeat it.
func (k *Keeper) forgetLoaded(id uint64, info broker.TopicInfo) error {
	if !k.wasLoaded(id, info) {
		return nil
	}
	return k.segments.Discard(StagingKey(id, info.Name))
}
