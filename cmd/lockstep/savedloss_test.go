package main

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
)

// Both brokers lose their files. Only one node keeps a long Raft log, and its checkpoint has passed the records.
func TestLossSavesWhatARaftLogHas(t *testing.T) {
	t.Parallel()
	t.Run("the witness", func(t *testing.T) { lossWithLongLog(t, 3) })
	t.Run("before a checkpoint", func(t *testing.T) { lossWithLongLog(t, 1) })
}

func lossWithLongLog(t *testing.T, keeper int32) {
	const longLog = 6 << 20
	c := startConfigured(t, 3, func(cfg *configs.Config) {
		smallLogs(cfg)
		if cfg.Node.ID == keeper {
			cfg.Raft.Log.LogRetainBytes = longLog
		}
	})
	c.awaitOutput(1, statusCommand, []string{"--verbose"}, 0, `  healthy  `, `transactions: on`)
	for _, topic := range []string{"plain", "ledger", "ballast"} {
		c.createTopic(1, topic, 1)
	}

	cl := c.client(c.kafka(1), kgo.ProducerBatchCompression(kgo.NoCompression()))
	c.produce(cl, "plain", "lost", 1, 2)
	c.fillUntilTrimmed("ballast", 1, 3)
	c.produce(cl, "plain", "logged", 1, 2)
	c.transact(1, "logged")

	// The second round brings a snapshot behind the checkpoints, which trims the short logs.
	for _, bytes := range []int{longLog / 2, 1200 << 10} {
		for range bytes / ballastBytes {
			c.produceBallast(cl, "ballast")
		}
		c.awaitCheckpoint(1)
		c.awaitCheckpoint(2)
	}

	c.lose(2)
	c.swapBroker(1, t.TempDir())
	c.awaitOutput(1, acceptLossCommand, nil, 0, ` -- .*ledger/0:0-1 plain/0:0-3`)
	c.prints(1, acceptLossCommand, []string{"ledger/0:0-1", "plain/0:0-3"}, 0, `saved: 1 records of ledger/0`, `saved: 2 records of plain/0`)

	for topic, want := range map[string][]string{"plain": {"4 logged-0-0", "5 logged-0-1"}, "ledger": {"2 logged-0-0"}} {
		c.awaitOutput(1, savedCommand, []string{"produce", topic}, 0, fmt.Sprintf(`produced %d records`, len(want)))
		if got := c.offsetsOf(1, topic, want[len(want)-1]); !slices.Equal(got, want) {
			t.Errorf("a consumer of %s gets %q, want %q", topic, got, want)
		}
	}
}
