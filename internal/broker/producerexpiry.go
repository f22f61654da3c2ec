package broker

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	producerExpirySetting = "producer.id.expiration.ms"

	// DefaultProducerExpiry is Kafka's default.
	DefaultProducerExpiry = 24 * time.Hour

	// formerProducerExpiry is the dynamic default that nodes set up to release 1.0.0: 25 days. Applications that take a new
	// transactional id for each transaction then filled the broker's heap.
	formerProducerExpiry = "2147483647"
)

// ProducerExpiry returns how long the broker remembers an idle producer, as of the last TopicDefaults. Any goroutine.
func (a *Admin) ProducerExpiry() time.Duration {
	return cmp.Or(time.Duration(a.producerExpiry.Load()), DefaultProducerExpiry)
}

func (a *Admin) noteProducerExpiry(config map[string]string) {
	ms, err := strconv.ParseUint(config[producerExpirySetting], 10, 32)
	if err != nil {
		ms = 0 // the broker has no such setting, or no limit
	}
	a.producerExpiry.Store(int64(ms) * int64(time.Millisecond))
}

// RestoreProducerExpiry deletes the dynamic default that earlier releases set. Another value, and one in the broker's file or
// under its id, is the operator's and stays.
func (a *Admin) RestoreProducerExpiry(ctx context.Context) error {
	defaults, err := a.DynamicDefaults(ctx)
	switch {
	case IsPermanent(err): // this broker has no dynamic defaults, or none for Lockstep's user
		return nil
	case err != nil:
		return fmt.Errorf("read the broker's dynamic default %s: %w", producerExpirySetting, err)
	case defaults[producerExpirySetting] != formerProducerExpiry:
		return nil
	}

	if err := a.AlterConfig(ctx, kmsg.ConfigResourceTypeBroker, "", map[string]*string{producerExpirySetting: nil}); err != nil {
		return fmt.Errorf("delete the broker's dynamic default %s, which an earlier release set: %w; delete it with kafka-configs.sh --entity-type brokers --entity-default",
			producerExpirySetting, err)
	}
	a.cfg.Logger.Info("deleted a setting of the broker", "setting", producerExpirySetting, "value", formerProducerExpiry, "reason", "an earlier release set it")
	return nil
}
