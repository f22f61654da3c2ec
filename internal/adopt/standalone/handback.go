package standalone

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/stall"
)

// Report says what HandBack has done. The lists have topic names, in alphabetical order.
type Report struct {
	// Topics counts those that have their own configs again.
	Topics int
	// Unknown had a node's configs, and the state does not have their own. They keep all records until retention is set.
	Unknown []string
	// Refused have a config that the broker does not accept.
	Refused []string
	// Aborted had an open transaction.
	Aborted []string
}

// HandBack makes a broker fit to serve clients itself. It gives the topics their own configs, aborts their open transactions, which
// no coordinator would end, and undoes the node's settings on the broker. The state may be empty, and the call may be repeated. No
// node may run on the broker.
func HandBack(ctx context.Context, b *broker.Admin, s State) (r Report, err error) {
	if err := b.LearnConfigNames(ctx); err != nil {
		return r, fmt.Errorf("ask the broker for its config names: %w", err)
	}
	topics, err := b.Topics(ctx)
	if err != nil {
		return r, err
	}

	for _, info := range topics {
		if info.Internal {
			continue
		}
		if err := r.handBack(ctx, b, s, info); err != nil && !errors.Is(err, broker.ErrNoTopic) {
			return r, err
		}
		stall.Progress(ctx)
	}
	slices.Sort(r.Unknown)
	slices.Sort(r.Refused)
	slices.Sort(r.Aborted)
	return r, errors.Join(b.RestoreVerification(ctx), b.RestoreProducerExpiry(ctx))
}

// handBack changes the configs last, because a topic that the state does not have is recognized by them.
func (r *Report) handBack(ctx context.Context, b *broker.Admin, s State, info broker.TopicInfo) error {
	t, noted := s.TopicOf(info)
	if !noted {
		has, err := b.OwnTopicConfig(ctx, info.Name)
		if err != nil || !broker.HasPermissive(has) { // the topic was never the cluster's
			return err
		}
		t.Config = keepingRecords(has)
		r.Unknown = append(r.Unknown, info.Name)
	}

	if err := r.abortOpen(ctx, b, info); err != nil {
		return err
	}
	refused, err := b.SetOwnTopicConfig(ctx, info.Name, t.Config)
	if err != nil {
		return err
	}
	if len(refused) > 0 {
		r.Refused = append(r.Refused, info.Name)
	}
	if noted {
		r.Topics++
	}
	return nil
}

// keepingRecords returns the configs that a node passes on unchanged. The broker's default retention might delete what the topic's
// own would keep.
func keepingRecords(has map[string]string) map[string]string {
	config := maps.Clone(has)
	maps.DeleteFunc(config, func(name, _ string) bool { return !broker.PassedOn(name) })
	config[kafkaconfig.RetentionMs] = "-1"
	config[kafkaconfig.RetentionBytes] = "-1"
	return config
}

func (r *Report) abortOpen(ctx context.Context, b *broker.Admin, info broker.TopicInfo) error {
	open, err := b.OpenProducers(ctx, info.Name, info.Partitions)
	if err != nil || len(open) == 0 {
		return err
	}
	r.Aborted = append(r.Aborted, info.Name)
	return b.AbortOpen(ctx, info.Name, info.Partitions)
}
