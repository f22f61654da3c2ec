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

// noBatchFits is a max.message.bytes below the size of a batch's header. Kafka has no other way to make a topic read-only.
const noBatchFits = "1"

// refuseTimeout is short, because the topic's intact partitions wait meanwhile.
const refuseTimeout = 5 * time.Second

// RefuseWrites makes the broker refuse every batch for the topic, until Recreate or Release. A broker that cannot
// change that config goes on accepting them.
func (lk *Locked) RefuseWrites(ctx context.Context) error {
	k := lk.k
	name := lk.Open.Name
	if err := k.revoke(ctx, lk.Open.Topic); err != nil {
		return err
	}

	own, err := k.broker.OwnTopicConfig(ctx, name)
	if err == nil {
		lk.undo = map[string]*string{kafkaconfig.MaxMessageBytes: nil}
		if limit, set := own[kafkaconfig.MaxMessageBytes]; set {
			lk.undo[kafkaconfig.MaxMessageBytes] = &limit
		}
		err = k.setShown(ctx, name, map[string]*string{kafkaconfig.MaxMessageBytes: new(noBatchFits)}, kafkaconfig.MaxMessageBytes, refuseTimeout)
	}

	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		watch.Pause(ctx, settingDelay)
	case broker.IsPermanent(err), errors.Is(err, context.DeadlineExceeded):
		k.log.Warn("the broker still accepts writes to a topic that is about to be rebuilt", "topic", name, "error", err,
			"next", "stop clients from reaching the broker directly")
	default:
		return fmt.Errorf("stop writes to the topic: %w", err)
	}
	return nil
}

// acceptWrites undoes RefuseWrites. If it fails, the next lane that connects sends the topic's configs.
func (lk *Locked) acceptWrites() {
	k := lk.k
	k.mu.Lock()
	delete(k.configs.seen, lk.Open.Topic)
	k.mu.Unlock()

	if err := k.broker.AlterConfig(k.ctx, kmsg.ConfigResourceTypeTopic, lk.Open.Name, lk.undo); err != nil {
		k.log.Warn("cannot let a topic accept writes again", "topic", lk.Open.Name, "config", kafkaconfig.MaxMessageBytes, "error", err)
	}
	watch.Pause(k.ctx, settingDelay)
}
