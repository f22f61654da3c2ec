package topics

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/watch"
)

// After DeleteRecords, Kafka keeps the active segment, which takes up to 1 GiB for each partition. Only the broker's own retention
// removes that segment, so a topic without any records gets retention.bytes=0 for a while. The node appends nothing until the
// broker has the old value again, so no record can be lost. If the node stops meanwhile, applications could write to the broker
// directly. The broker is therefore also made to refuse every batch during that time.

// settingDelay is how long a broker may take to act on a setting that DescribeConfigs already shows.
const settingDelay = 250 * time.Millisecond

// showTimeout limits the wait for DescribeConfigs to show a change of retention.bytes.
const showTimeout = time.Minute

// appendBlock holds back all appends to a topic while the broker has settings that could lose them.
type appendBlock struct {
	needed chan struct{} // signalled when an append waits; capacity 1
	over   chan struct{} // closed at the end
}

func newAppendBlock() *appendBlock { return &appendBlock{make(chan struct{}, 1), make(chan struct{})} }

// FreeEmptied lets the broker remove the last segments of a topic whose records are all deleted, unless it already did. ends is
// the sum of the topic's log end offsets. within is how long the broker gets for it. idle reports whether no batch is on its way
// to the topic; it must not call the keeper.
func (k *Keeper) FreeEmptied(ctx context.Context, id uint64, ends int64, within time.Duration, idle func() bool) error {
	k.mu.Lock()
	due := k.live[id].Name != "" && k.live[id].Freed != ends && k.configs.freeing[id] == nil && !k.defaults.brokerDeletes
	k.mu.Unlock()
	if !due {
		return nil
	}
	h, err := k.Hold(ctx, id)
	if err != nil {
		return err
	}
	defer h.Release()
	if empty, err := h.emptyOnTheBroker(ctx); !empty || err != nil {
		return err
	}
	own, err := k.broker.OwnTopicConfig(ctx, h.Open.Name)
	if err != nil {
		return err
	}

	f := newAppendBlock()
	b := h.binding
	k.mu.Lock()
	if due = k.configs.freeing[id] == nil && idle(); due {
		k.configs.freeing[id] = f
	}
	k.mu.Unlock()
	if !due {
		return nil
	}
	b.Freeing = true
	b.BatchLimit = own[kafkaconfig.MaxMessageBytes]
	if err = k.bind(id, b); err == nil {
		err = k.setRetentionBytes(ctx, b, "0", noBatchFits)
	}
	if err != nil {
		within = 0
		ends = b.Freed
	}
	k.wg.Go(func() {
		select {
		case <-time.After(within):
			k.endFreeing(id, b.Name, ends)
		case <-f.needed:
			k.endFreeing(id, b.Name, b.Freed)
		case <-k.ctx.Done(): // the next Open resumes this
		}
	})
	return err
}

// emptyOnTheBroker reports whether the broker has the bound topic, without records.
func (lk *Locked) emptyOnTheBroker(ctx context.Context) (bool, error) {
	info, err := lk.k.broker.Topic(ctx, lk.Open.Name)
	if err != nil || !lk.bound || info.UUID != lk.binding.UUID {
		return false, err
	}
	for n := range info.Partitions {
		if start, end, err := lk.k.broker.LogEnd(ctx, info.Name, n); err != nil || start < end {
			return false, err
		}
	}
	return true, nil
}

// setRetentionBytes also sets max.message.bytes in the same request, unless the topic had none of its own.
func (k *Keeper) setRetentionBytes(ctx context.Context, b Binding, value, batchLimit string) error {
	config := map[string]*string{kafkaconfig.RetentionBytes: &value}
	if b.BatchLimit != "" {
		config[kafkaconfig.MaxMessageBytes] = &batchLimit
	}
	return k.setShown(ctx, b.Name, config, kafkaconfig.RetentionBytes, showTimeout)
}

// setShown polls until DescribeConfigs shows the new value of key: the broker acknowledges a change before applying it.
func (k *Keeper) setShown(ctx context.Context, topic string, config map[string]*string, key string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := k.broker.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, topic, config)
	for err == nil {
		var own map[string]string
		if own, err = k.broker.OwnTopicConfig(ctx, topic); err == nil && own[key] == *config[key] {
			return nil
		}
		if !watch.Pause(ctx, minBackoff) {
			err = context.Cause(ctx)
		}
	}
	return fmt.Errorf("set %s=%s for topic %s: %w", key, *config[key], topic, err)
}

// endFreeing resets retention.bytes to -1, and unblocks appends.
func (k *Keeper) endFreeing(id uint64, name string, freed int64) {
	if !k.retry(k.ctx, func() error { return k.resetRetentionBytes(id, name, freed) }, "cannot make the broker keep a topic's records yet", "topic", name) ||
		!watch.Pause(k.ctx, settingDelay) {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.configs.freeing[id].over)
	delete(k.configs.freeing, id)
	if k.defaults.brokerDeletes { // restore the user's retention.bytes
		delete(k.configs.seen, id)
		k.reconfigure(id)
	}
	k.configs.noteChange()
}

func (k *Keeper) resetRetentionBytes(id uint64, name string, freed int64) error {
	if err := k.broker.WaitUp(k.ctx); err != nil {
		return err
	}
	o, err := k.lock(k.ctx, name, id)
	if err != nil {
		return err
	}
	defer o.unlock()
	b, _ := k.bound.Get(id)
	if !b.Freeing || b.Gone { // the topic was created again, or deleted
		return nil
	}
	var own map[string]string
	if _, err = k.broker.Topic(k.ctx, name); err == nil {
		own, err = k.broker.OwnTopicConfig(k.ctx, name)
	}
	if err == nil {
		err = k.setRetentionBytes(k.ctx, b, "-1", b.BatchLimit)
	}
	if err != nil && !errors.Is(err, broker.ErrNoTopic) {
		return err
	}
	b.Freeing = false
	if own[kafkaconfig.RetentionBytes] == "0" { // otherwise a config change ended the wait early
		b.Freed = freed
	}
	return k.bind(id, b)
}
