package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// While a single broker shuts down, its partitions have no leader. From Kafka 4.3 on, its coordinator takes them for deleted, and
// completes a transaction without their markers (KAFKA-20734). The producer is told that it has committed, and its records stay
// open. If its next transaction adds the same partition, nothing in the log separates the two, so the missing markers cannot be
// reconstructed. This file finds the producers that are at risk, and the transactions that hang.

// firstSkippingMetadataVersion is the metadata.version 4.3-IV0.
const firstSkippingMetadataVersion = 30

// SkipsMarkers reports whether the broker may leave out the markers of a transaction that ends during its shutdown. No request
// returns a broker's release, so the highest metadata.version that it supports stands for it.
func (a *Admin) SkipsMarkers(ctx context.Context) (bool, error) {
	offered, err := a.Offered(ctx)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(offered.SupportedFeatures, func(f kmsg.ApiVersionsResponseSupportedFeature) bool {
		return f.Name == "metadata.version" && f.MaxVersion >= firstSkippingMetadataVersion
	}), nil
}

// ActiveTransactionalIDs returns, sorted, the ids whose transaction is unfinished or began after since. A broker lists only the
// ids that the caller may describe, so a producer that wrote a transaction after since and has no listed id is named by its number.
func (a *Admin) ActiveTransactionalIDs(ctx context.Context, since time.Time) (names []string, err error) {
	ids, err := a.transactionalIDs(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the broker's transactions: %w", err)
	}

	for _, id := range ids {
		if slices.Contains(unfinishedStates, id.State) || id.beganMs > since.UnixMilli() {
			names = append(names, id.Name)
		}
	}
	hidden, err := a.unlistedProducers(ctx, ids, since)
	for _, id := range hidden {
		names = append(names, fmt.Sprintf("that of producer %d, which this login may not describe", id))
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// unlistedProducers returns the transactional producers that have written after since, and that none of the ids has.
func (a *Admin) unlistedProducers(ctx context.Context, ids []TransactionalID, since time.Time) (unlisted []int64, err error) {
	listed := producersOf(ids)
	topics, err := a.Topics(ctx)
	if err != nil {
		return nil, err
	}

	for _, t := range topics {
		if t.Internal {
			continue
		}
		all, err := a.Producers(ctx, t.Name, t.Partitions)
		if err != nil && !errors.Is(err, ErrNoTopic) {
			return nil, fmt.Errorf("list the producers of %s: %w", t.Name, err)
		}
		for _, p := range all {
			transactional := p.OpenFrom >= 0 || p.CoordinatorEpoch >= 0
			if transactional && p.lastMs > since.UnixMilli() && !listed[p.ID] {
				unlisted = append(unlisted, p.ID)
			}
		}
	}
	return unlisted, nil
}

func producersOf(ids []TransactionalID) map[int64]bool {
	all := make(map[int64]bool, len(ids))
	for _, id := range ids {
		all[id.Producer] = true
	}
	return all
}

// Hanging is an open transaction in one partition that the broker's coordinator will not end. Its producer may have been told
// that it is committed.
type Hanging struct {
	Topic string
	Producer
	// Unlisted says that none of the ids that the caller may describe has this producer. If there is a hidden one, the
	// transaction may be alive.
	Unlisted bool
}

// HangingTransactions returns those of all topics and of the committed offsets. Producers may be running. It leaves out the
// topics whose producers the broker refuses to describe.
func (a *Admin) HangingTransactions(ctx context.Context) ([]Hanging, error) {
	topics, err := a.Topics(ctx)
	if err != nil {
		return nil, err
	}

	var all []Hanging
	for _, t := range topics {
		if t.Internal && t.Name != groupsLog {
			continue
		}
		found, err := a.hangingIn(ctx, t)
		if err != nil && !IsPermanent(err) && !errors.Is(err, ErrNoTopic) {
			return nil, fmt.Errorf("look for hanging transactions in %s: %w", t.Name, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

// hangingIn reads the open transactions before and after it asks the coordinator, because one may end in between.
func (a *Admin) hangingIn(ctx context.Context, t TopicInfo) (found []Hanging, err error) {
	before, err := a.OpenProducers(ctx, t.Name, t.Partitions)
	if err != nil || len(before) == 0 {
		return nil, err
	}
	ids, err := a.transactionalIDs(ctx)
	if err != nil {
		return nil, err
	}
	after, err := a.OpenProducers(ctx, t.Name, t.Partitions)
	if err != nil {
		return nil, err
	}

	listed := producersOf(ids)
	unfinished := slices.DeleteFunc(ids, func(id TransactionalID) bool { return !slices.Contains(unfinishedStates, id.State) })
	for _, p := range after {
		wasOpen := slices.ContainsFunc(before, func(b Producer) bool { return b.ID == p.ID && b.Partition == p.Partition && b.OpenFrom == p.OpenFrom })
		if wasOpen && !slices.ContainsFunc(unfinished, func(id TransactionalID) bool { return id.includes(t.Name, p) }) {
			found = append(found, Hanging{t.Name, p, !listed[p.ID]})
		}
	}
	return found, nil
}

// includes reports whether a producer's open records belong to the id's unfinished transaction. The decision to commit or abort
// may raise the epoch, so only an ongoing transaction must have that of the records.
func (t TransactionalID) includes(topic string, p Producer) bool {
	return t.Producer == p.ID && slices.Contains(t.Partitions[topic], p.Partition) && (t.State != Ongoing || t.Epoch == p.Epoch)
}
