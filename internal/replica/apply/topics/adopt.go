package topics

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/advice"
	"lockstep/kafkawire"
)

// An adopted topic exists on some brokers, its sources, before it is in the catalog. To bind it is to store the broker's topic
// id for the catalog's topic. When the first partition connects, each broker has one of these:
//
//	no such topic, or an empty one         create it and copy it from a source broker
//	a source's topic with the adopted ends bind it unchanged
//	a source's topic with other ends       quarantine: a program wrote to the broker directly
//	a topic that the operator discarded    delete it, create it and copy it
//	another topic with records             quarantine, and keep it until an operator forces a rebuild
//
// A crash before the binding is stored leaves one of these states again.

// handleAdopted handles an unbound topic on the broker with the name of an adopted one. It
// reports whether nothing is left to do. The name is locked.
func (k *Keeper) handleAdopted(ctx context.Context, id uint64, want *fsm.Open, info broker.TopicInfo, ends []int64) (bool, error) {
	if want.Adopted == nil {
		return false, nil
	}
	here := foreigntopics.CopyID(k.self, info.UUID, ends)
	discard := slices.Contains(want.Adopted.Discard, here)
	if discard && info.UUID == [16]byte{} { // without ids, a re-replicated topic looks the same
		last, err := k.someLastBatch(ctx, info, 0)
		if err != nil {
			return true, err
		}
		discard = last == nil || partlog.Foreign(id, last) != ""
	}
	switch {
	case k.isSource(want, info, ends):
		return true, k.bindExisting(ctx, id, want, info, ends)
	case discard:
		k.log.Warn("deleting the broker's own topic of that name: the operator discarded it in favor of another broker's", "topic", want.Name, "topic-id", id)
		if err := k.broker.DeleteTopic(ctx, want.Name); err != nil {
			return true, fmt.Errorf("delete the topic that was discarded: %w", err)
		}
		return true, k.create(ctx, id, want)
	case foreigntopics.HasRecords(ends):
		return true, repair.CauseForeign.Errorf(nameConflictReason, want.Name, forcedRebuild(want.Name))
	}
	return false, nil
}

// isSource reports whether an adoption has chosen the broker's topic.
func (k *Keeper) isSource(want *fsm.Open, info broker.TopicInfo, ends []int64) bool {
	return want.Adopted != nil && foreigntopics.IsSource(want.Adopted, foreigntopics.CopyID(k.self, info.UUID, ends))
}

// bindExisting binds a topic that the broker held before the adoption, with all its records.
func (k *Keeper) bindExisting(ctx context.Context, id uint64, want *fsm.Open, info broker.TopicInfo, ends []int64) error {
	if n := len(want.Adopted.Partitions); int(info.Partitions) < n {
		return repair.CauseForeign.Errorf("the broker's topic %q has %d partitions, %d were adopted", want.Name, info.Partitions, n)
	}
	for n, end := range ends[:len(want.Adopted.Partitions)] {
		if was := want.AdoptedEnd(int32(n)); end != was {
			return repair.CauseForeign.Errorf("the broker's topic %q, partition %d, ends at offset %d, but was adopted with %d: something wrote to the broker directly while it was adopted"+
				advice.Next+"delete the topic through lockstep, which leaves this copy alone, and adopt it again",
				want.Name, n, end, was)
		}
	}
	if err := k.extend(ctx, info, want); err != nil {
		return err
	}
	_, defaults, known, err := k.applyConfig(ctx, want)
	if err != nil {
		return err
	}
	config, _, _ := k.configOf(want)
	if err := k.bind(id, Binding{Name: want.Name, UUID: info.UUID, HasCleanupPolicy: known && setsCleanupPolicy(config)}); err != nil {
		return err
	}
	k.noteConfigSeen(want, defaults)
	k.sendNewerConfig(id, want.Revision, defaults)
	k.log.Info("adopted the broker's topic as it is", "topic", want.Name, "topic-id", id, "partitions", info.Partitions)
	return nil
}

// IsCopy reports whether the broker's topic with the given uuid is a copy of an adopted topic, and not one of its sources. In a
// copy, every committed batch was written by a node. Without topic ids, any replica on a source's broker counts as the source.
func (k *Keeper) IsCopy(id uint64, uuid [16]byte) bool {
	want := k.Opened(id)
	if want == nil || want.Adopted == nil {
		return false
	}
	return !foreigntopics.IsSource(want.Adopted, cmp.Or(foreigntopics.CopyID(k.self, uuid, nil), foreigntopics.OfNode(k.self)))
}

// nameConflictReason is the quarantine reason for a broker's own, unrelated topic with the name of an adopted one.
const nameConflictReason = hasOwnCopy + "%q, whose records differ from those of the adopted topic: lockstep leaves it unchanged%s"

// matchesBinding reports whether the broker's topic is the bound one. Without topic ids the name decides. But a topic that an
// adoption discarded may come back from a backup, and its records would pass for adopted ones. So a node that was not a source
// of the adoption also checks that an applier wrote the last batch. It reads the partition numbered first, or the next non-empty
// one.
func (k *Keeper) matchesBinding(ctx context.Context, b Binding, want *fsm.Open, info broker.TopicInfo, first int32) (bool, error) {
	if info.UUID != [16]byte{} || b.UUID != info.UUID || want.Adopted == nil || foreigntopics.IsSource(want.Adopted, foreigntopics.OfNode(k.self)) {
		return b.UUID == info.UUID, nil
	}
	last, err := k.someLastBatch(ctx, info, first)
	return last == nil || partlog.Foreign(want.Topic, last) == "", err
}

// isEarlierReplica reports whether the broker's topic was this node's before: a replica of the bound topic, or
// of a deleted one of that name. Without topic ids it decides as matchesBinding does.
func (k *Keeper) isEarlierReplica(ctx context.Context, b Binding, want *fsm.Open, info broker.TopicInfo) (bool, error) {
	switch {
	case info.UUID != [16]byte{}:
		return k.IsBound(info), nil
	case !b.wasBoundTo(info):
		return false, nil
	case want.Adopted != nil && foreigntopics.IsSource(want.Adopted, foreigntopics.OfNode(k.self)):
		return true, nil
	}
	last, err := k.someLastBatch(ctx, info, 0)
	return err == nil && (last == nil || partlog.Foreign(want.Topic, last) == ""), err
}

// someLastBatch returns the last batch of partition first, or of the next non-empty partition; nil if all are empty.
func (k *Keeper) someLastBatch(ctx context.Context, info broker.TopicInfo, first int32) (kafkawire.Batch, error) {
	for i := range info.Partitions {
		n := (first + i) % info.Partitions
		_, end, err := k.broker.LogEnd(ctx, info.Name, n)
		if err != nil {
			return nil, fmt.Errorf("read the log end offset: %w", err)
		}
		if last, err := broker.LastBatchIfAny(ctx, k.broker, info.Name, n, end); last != nil || err != nil {
			return last, err
		}
	}
	return nil, nil
}
