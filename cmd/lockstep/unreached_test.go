package main

import (
	"context"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
	"lockstep/proxy"
)

// nothingToDo matches a status without findings, which would come between these two lines.
const nothingToDo = `  healthy  .*\n  records: `

func TestLeaderThatNoClientReachesIsNamed(t *testing.T) {
	var wrong configs.Listener
	c := startConfigured(t, 3, func(cfg *configs.Config) {
		cfg.Raft.LeaderRebalanceDelay = time.Second
		if cfg.Node.ID == 2 {
			wrong = cfg.Listeners[0]
			wrong.Port = testPorts(t, 1)[0] // nothing listens there
			cfg.AdvertisedListeners = []configs.Listener{wrong}
		}
	})
	c.awaitHealthy()
	c.createTopic(1, "t", 3)

	var partition int
	c.shown(1, "node 2 as a leader", func(v *proxy.View) bool {
		if v.Topics.Named("t") == nil {
			return false
		}
		partition = slices.IndexFunc(v.Topics.Named("t").Partitions, func(p proxy.Partition) bool { return p.Leader == 2 })
		return partition >= 0
	})
	// Status counts a replica of the new topic only after its node has announced it.
	c.awaitOutput(1, statusCommand, nil, 0, nothingToDo)

	written := make(chan error, 1)
	cl := c.client(c.kafka(1), kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }))
	cl.Produce(context.WithoutCancel(c.ctx), &kgo.Record{Topic: "t", Partition: int32(partition)}, func(_ *kgo.Record, err error) { written <- err })
	for _, asked := range []int32{1, 3} {
		c.awaitOutput(asked, statusCommand, nil, 0, `warning: +node 2: .*advertised address `+regexp.QuoteMeta(wrong.String()), `correct advertised_listeners`)
	}

	c.stop(2)
	c.nodes[2].cfg.AdvertisedListeners = c.nodes[2].cfg.Listeners
	c.start(2)
	c.must(<-written)
	c.awaitOutput(1, statusCommand, nil, 0, nothingToDo)
}
