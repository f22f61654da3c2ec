package standalone

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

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
	// Committed had an open transaction that the cluster had committed.
	Committed []string
	// Aborted had an open transaction without that decision.
	Aborted []string
}

// HandBack makes a broker fit to serve clients itself. It gives the topics their own configs, ends their open transactions, which
// no coordinator would do, and undoes the node's settings on the broker. The state may be empty, and the call may be repeated. No
// node may run on the broker.
func HandBack(ctx context.Context, b *broker.Admin, s State) (r Report, err error) {
	if err := b.LearnConfigNames(ctx); err != nil {
		return r, fmt.Errorf("ask the broker for its config names: %w", err)
	}
	topics, err := b.Topics(ctx)
	if err != nil {
		return r, err
	}

	h := &handBack{broker: b, state: s}
	err = eachTopic(ctx, topics, func(ctx context.Context, info broker.TopicInfo) error {
		if err := h.topic(ctx, info); err != nil && !errors.Is(err, broker.ErrNoTopic) {
			return err
		}
		stall.Progress(ctx)
		return nil
	})
	r = h.report
	slices.Sort(r.Unknown)
	slices.Sort(r.Refused)
	slices.Sort(r.Committed)
	slices.Sort(r.Aborted)
	if err != nil {
		return r, err
	}
	return r, errors.Join(b.RestoreVerification(ctx), b.RestoreProducerExpiry(ctx))
}

// topicsAtOnce is how many topics are handled at the same time. They share their requests.
const topicsAtOnce = 1000

// eachTopic calls do for the topics that are not internal, many at a time, until one call fails.
func eachTopic(ctx context.Context, topics []broker.TopicInfo, do func(context.Context, broker.TopicInfo) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(topicsAtOnce)
	for _, info := range topics {
		if !info.Internal {
			all.Go(func() error { return do(ctx, info) })
		}
	}
	return all.Wait()
}

// handBack is one call of HandBack.
type handBack struct {
	broker *broker.Admin
	state  State

	aborting sync.Mutex // topics take turns, because one transaction may be open in many of them

	mu     sync.Mutex
	report Report
}

// topic changes the configs last, because a topic that the state does not have is recognized by them.
func (h *handBack) topic(ctx context.Context, info broker.TopicInfo) error {
	t, noted := h.state.TopicOf(info)
	if !noted {
		has, err := h.broker.OwnTopicConfig(ctx, info.Name)
		if err != nil || !broker.HasPermissive(has) { // the topic was never the cluster's
			return err
		}
		t.Config = keepingRecords(has)
		h.note(&h.report.Unknown, info.Name)
	}

	if err := h.endOpen(ctx, info); err != nil {
		return err
	}
	refused, err := h.broker.SetOwnTopicConfig(ctx, info.Name, t.Config)
	if err != nil {
		return err
	}
	if len(refused) > 0 {
		h.note(&h.report.Refused, info.Name)
	}
	if noted {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.report.Topics++
	}
	return nil
}

// note adds a topic to a list of the report.
func (h *handBack) note(list *[]string, topic string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	*list = append(*list, topic)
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

// endOpen finishes the committed transactions, and aborts the others.
func (h *handBack) endOpen(ctx context.Context, info broker.TopicInfo) error {
	committed, undecided, err := h.state.Decisions.CommitOpen(ctx, h.broker, info)
	if len(committed) > 0 {
		h.note(&h.report.Committed, info.Name)
	}
	if err != nil || len(undecided) == 0 {
		return err
	}
	h.note(&h.report.Aborted, info.Name)

	h.aborting.Lock()
	defer h.aborting.Unlock()
	return h.broker.AbortOpen(ctx, info.Name, info.Partitions)
}
