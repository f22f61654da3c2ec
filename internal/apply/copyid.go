package apply

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/stamp"
)

// copyID names one broker's copy of a topic in fsm.Adopted. It is the broker's topic id. If the
// broker has no ids, it is the node and a digest of the log end offsets. Then a copy that has grown
// has another id, and one without records has none.
func copyID(node int32, uuid [16]byte, ends []int64) string {
	if uuid != [16]byte{} {
		return hex.EncodeToString(uuid[:])
	}
	if !hasRecords(ends) {
		return ""
	}
	digest := sha256.New()
	for n, end := range ends {
		if end > 0 { // bindHeld may have added partitions before a crash
			fmt.Fprintf(digest, "%d:%d,", n, end)
		}
	}
	return fmt.Sprintf("node-%d/%.8x", node, digest.Sum(nil))
}

// isHolder reports whether the copy with that id was adopted. It may have grown since.
func isHolder(a *fsm.Adopted, id string) bool {
	id, _, _ = strings.Cut(id, "/")
	return slices.ContainsFunc(a.Holders, func(holder string) bool { return holder == id || strings.HasPrefix(holder, id+"/") })
}

func hasRecords(ends []int64) bool {
	return slices.ContainsFunc(ends, func(end int64) bool { return end > 0 })
}

// isBound reports whether the broker's topic is the one of the binding. Without topic ids the name
// decides. But a copy that lost an adoption may come back from a backup, and its records would pass
// for adopted ones. So a node that was no holder also checks who wrote these partitions last.
func (t *topics) isBound(ctx context.Context, b binding, want *fsm.Open, info broker.TopicInfo, partitions ...int32) (bool, error) {
	if info.UUID != [16]byte{} || b.UUID != info.UUID || want.Adopted == nil || isHolder(want.Adopted, fmt.Sprintf("node-%d", t.self)) {
		return b.UUID == info.UUID, nil
	}
	_, others, err := t.lastWriters(ctx, want, info, partitions)
	return !others, err
}

// lastWriters reports whether the topic's applier, and whether other producers, wrote the last batch
// of one of these partitions. Without partitions it reads all.
func (t *topics) lastWriters(ctx context.Context, want *fsm.Open, info broker.TopicInfo, partitions []int32) (applier, others bool, err error) {
	for n := range info.Partitions {
		if len(partitions) > 0 && !slices.Contains(partitions, n) {
			continue
		}
		_, end, err := t.broker.LogEnd(ctx, want.Name, n)
		if err != nil {
			return false, false, fmt.Errorf("read the log end offset: %w", err)
		}
		last, err := lastBatchIfAny(ctx, t.broker, want.Name, n, end)
		if err != nil {
			return false, false, err
		}
		if last != nil {
			foreign := stamp.Foreign(want.Topic, last) != ""
			applier, others = applier || !foreign, others || foreign
		}
	}
	return applier, others, nil
}
