package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// This file holds a hanging commit against the markers that its partitions do have. The broker's clock stamps both.

// belongsToDecision reports whether the open records are those that were committed. Transactions may share an epoch, and after
// a power loss the partition may be ahead of the coordinator's log, or behind it.
func (a *Admin) belongsToDecision(ctx context.Context, h *hanging) (bool, error) {
	at := hangingKey{h.ID, h.topic, h.Partition}
	if h.decision.ProducerEpoch == h.Epoch { // otherwise its marker would have raised the epoch
		own, err := a.firstMarker(ctx, at, h.decision.LastUpdateTimestamp, h.OpenFrom)
		if err != nil || own.found { // the records are of a later transaction
			return false, err
		}
	}
	if h.abortedMs == 0 {
		return true, nil
	}

	earlier, err := a.firstMarker(ctx, at, h.abortedMs, h.OpenFrom)
	if err == nil && !earlier.found {
		a.logLostCommit(h.ID, h.topic, "no marker separates its records from those of an earlier abort")
	}
	return earlier.found, err
}

func (a *Admin) logLostCommit(producer int64, topic, reason string) {
	a.cfg.Logger.Error("a committed transaction cannot be completed", "producer", producer, "topic", topic, "reason", reason,
		"next", "check the producer's last commit")
}

// dropPartlyAborted removes the commits that can no longer be whole. A marker ends all of a producer's open records, so the
// abort of its next transaction takes a hanging one along in the partitions that they share.
func (a *Admin) dropPartlyAborted(ctx context.Context, commits hangingSet) error {
	byDecision := make(map[*kmsg.TxnMetadataValue][]hangingKey)
	for key, h := range commits {
		byDecision[h.decision] = append(byDecision[h.decision], key)
	}

	// The latest first, because an earlier commit may count on its markers.
	latestFirst := func(x, y *kmsg.TxnMetadataValue) int {
		return cmp.Compare(y.LastUpdateTimestamp, x.LastUpdateTimestamp)
	}
	for _, decision := range slices.SortedFunc(maps.Keys(byDecision), latestFirst) {
		for _, t := range decision.Topics {
			aborted, err := a.abortedIn(ctx, decision, t, commits)
			if err != nil {
				return fmt.Errorf("look for the markers of a hanging transaction in %s: %w", t.Topic, err)
			}
			if !aborted {
				continue
			}

			a.logLostCommit(decision.ProducerID, t.Topic, "its records end with another transaction")
			for _, key := range byDecision[decision] {
				delete(commits, key)
			}
		}
	}
	return nil
}

// abortedIn reports whether a commit's records in one of its topics are aborted, or will be.
func (a *Admin) abortedIn(ctx context.Context, decision *kmsg.TxnMetadataValue, t kmsg.TxnMetadataValueTopic, commits hangingSet) (bool, error) {
	others := slices.DeleteFunc(slices.Clone(t.Partitions), func(n int32) bool { return commits[hangingKey{decision.ProducerID, t.Topic, n}] != nil })
	if len(others) == 0 {
		return false, nil
	}

	// Before the markers, so that an abort between the two reads is seen.
	open, err := a.OpenProducers(ctx, t.Topic, slices.Max(others)+1)
	if IsPermanent(err) && t.Topic == groupsLog { // without its offsets, an application would write the records again
		return false, fmt.Errorf("%w; let the node read that topic", err)
	} else if IsPermanent(err) || errors.Is(err, ErrNoTopic) { // the node will not adopt it
		return false, nil
	} else if err != nil {
		return false, err
	}

	ends, err := listOffsets(ctx, a.caller, t.Topic, others, latestTimestamp)
	if err != nil {
		return false, err
	}

	for _, n := range others {
		m, err := a.firstMarker(ctx, hangingKey{decision.ProducerID, t.Topic, n}, decision.LastUpdateTimestamp, ends[n])
		if err != nil {
			return false, err
		}

		isOpen := slices.ContainsFunc(open, func(p Producer) bool { return p.ID == decision.ProducerID && p.Partition == n })
		if m.aborts || !m.found && isOpen {
			return true, nil
		}
	}
	return false, nil
}

type foundMarker struct{ found, aborts bool }

var errMarkerFound = errors.New("the marker is found")

// firstMarker returns a producer's first marker since a time, below an offset.
func (a *Admin) firstMarker(ctx context.Context, at hangingKey, sinceMs, below int64) (m foundMarker, err error) {
	listed, err := requestOffsets(ctx, a.caller, map[string][]int32{at.topic: {at.partition}}, sinceMs, listUncommitted)
	if err != nil {
		return m, err
	}
	if p := listed[at.topic][at.partition]; p.ErrorCode == 0 && p.Offset < 0 { // nothing is that new
		return m, nil
	}
	from, err := listed.offset(at.topic, at.partition)
	if err != nil {
		return m, err
	}

	err = a.reader().Batches(ctx, at.topic, at.partition, from, below, func(raw []byte) error {
		b, _, err := kafkawire.ParseBatch(raw)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		if !b.IsControl() || b.Sender().ID != at.producer || b.MaxTimestamp() < sinceMs {
			return nil
		}

		commit, known := b.Marker()
		m = foundMarker{found: true, aborts: known && !commit}
		return errMarkerFound
	})
	if m.found {
		return m, nil
	}
	return m, err
}
