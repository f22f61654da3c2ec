package slips

import (
	"context"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
)

// The oracle of leader epochs: an epoch has one leader, and no node's epochs fall. No response names a leader with a lower epoch
// than one that any node had sent before the request, with two exceptions. A node that is cut off cannot know the newest leader,
// and closes the connection after its response. A node whose catalog is behind may still show a deleted topic, which clients tell
// from its successor by the id.

// observeEvery is how often each node is asked. It is no divisor of the nodes' intervals, so the requests meet every phase.
const observeEvery = 130 * time.Millisecond

// identified is a partition of the topic with one id.
type identified struct {
	partition
	id [16]byte
}

type leadership struct {
	identified
	epoch int32
}

// epochObservers ask every node for Metadata while a round runs.
type epochObservers struct {
	stop    context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex // guards what follows
	highest   map[identified]int32
	leaders   map[leadership]int32
	violation string // the first one
}

func (r *round) observeEpochs() {
	ctx, cancel := context.WithCancel(context.Background())
	r.epochs = &epochObservers{stop: cancel, highest: make(map[identified]int32), leaders: make(map[leadership]int32)}
	for _, m := range r.machines[:r.plan.brokers()] {
		r.epochs.running.Go(func() {
			for watch.Pause(ctx, observeEvery) {
				if c, err := m.host.Dial(ctx, m.address(kafkaPort)); err == nil {
					r.epochs.observe(ctx, m, c)
					c.Close()
				}
			}
		})
	}
}

// observe asks over one connection until that ends. The next response shows that the node was in touch when it sent the previous one.
func (o *epochObservers) observe(ctx context.Context, m *machine, c net.Conn) {
	var outdated string
	for watch.Pause(ctx, observeEvery) {
		o.mu.Lock()
		before := maps.Clone(o.highest)
		o.mu.Unlock()

		resp := &kmsg.MetadataResponse{Version: 12}
		body, err := roundTrip(c, &kmsg.MetadataRequest{Version: resp.Version}, requestTimeoutMs*time.Millisecond)
		if err != nil || resp.ReadFrom(body) != nil {
			return
		}

		o.mu.Lock()
		o.report(outdated)
		outdated = o.note(m, resp, before)
		o.mu.Unlock()
	}
}

// note checks a response. It returns a description of an epoch that is below one from before the request, if there is such an epoch.
func (o *epochObservers) note(m *machine, resp *kmsg.MetadataResponse, before map[identified]int32) (outdated string) {
	for _, t := range resp.Topics {
		if t.IsInternal {
			continue
		}
		for _, shown := range t.Partitions {
			p, epoch := identified{partition{*t.Topic, shown.Partition}, t.TopicID}, shown.LeaderEpoch
			if epoch < before[p] && shown.Leader > 0 {
				outdated = fmt.Sprintf("node %s shows epoch %d of %v after a node has shown %d", m, epoch, p.partition, before[p])
			}
			if own := m.shownEpochs[p.partition]; epoch < own {
				o.report(fmt.Sprintf("node %s shows epoch %d of %v after it has shown %d", m, epoch, p.partition, own))
			}
			o.highest[p], m.shownEpochs[p.partition] = max(o.highest[p], epoch), epoch

			if shown.Leader < 0 {
				continue
			}
			if other, known := o.leaders[leadership{p, epoch}]; known && other != shown.Leader {
				o.report(fmt.Sprintf("epoch %d of %v has the leaders %d and %d", epoch, p.partition, other, shown.Leader))
			}
			o.leaders[leadership{p, epoch}] = shown.Leader
		}
	}
	return outdated
}

func (o *epochObservers) report(violation string) {
	if o.violation == "" && violation != "" {
		o.violation = time.Now().Format("at 04:05.000 ") + violation
	}
}

// checkEpochs ends the observation, and fails the round if the observers have seen a violation, or no leader at all.
func (r *round) checkEpochs() {
	o := r.epochs
	o.close()
	switch {
	case o.violation != "":
		r.fail("leader epochs", "%s", o.violation)
	case len(o.leaders) == 0:
		r.fail("leader epochs", "the observers have seen no leader")
	}
	r.counts.Epochs = len(o.leaders)
}

func (o *epochObservers) close() {
	if o != nil {
		o.stop()
		o.running.Wait()
	}
}
