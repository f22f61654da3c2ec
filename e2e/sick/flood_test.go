//go:build e2e

package sick

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	floodTopic     = "flood"
	floodProducers = 8
	floodRecord    = 1 << 10
)

// flood is producers that send as fast as the cluster lets them. Its records are too many to keep, so they are counted.
type flood struct {
	site          *site
	clients       []*kgo.Client
	acked, failed atomic.Int64
}

func (s *site) newFlood(opts ...kgo.Opt) *flood {
	s.CreateTopic(s.Nodes[0], floodTopic, partitions)
	f := &flood{site: s}
	for range floodProducers {
		client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.Bootstrap()...), kgo.DefaultProduceTopic(floodTopic),
			kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		check(s.T, err)
		s.T.Cleanup(client.Close)
		f.clients = append(f.clients, client)
	}
	return f
}

// run returns when the time is over and every record has its response.
func (f *flood) run(span time.Duration) {
	sending, stop := context.WithTimeout(f.site.T.Context(), span)
	defer stop()
	waiting, giveUp := context.WithTimeout(f.site.T.Context(), span+3*patience)
	defer giveUp()

	var all sync.WaitGroup
	value := random(floodRecord)
	for _, client := range f.clients {
		all.Go(func() {
			for sending.Err() == nil {
				client.Produce(waiting, &kgo.Record{Value: value}, f.count)
			}
			if err := client.Flush(waiting); err != nil {
				f.site.T.Errorf("the flood's last records: %v", err)
			}
		})
	}

	for harness.Pause(sending, 3*second) {
		f.trim(sending)
	}
	all.Wait()
}

func (f *flood) count(_ *kgo.Record, err error) {
	if err != nil {
		f.failed.Add(1)
		return
	}
	f.acked.Add(1)
}

// trim deletes what was written, which would else fill the machine.
func (f *flood) trim(ctx context.Context) {
	topic := kmsg.DeleteRecordsRequestTopic{Topic: floodTopic}
	for p := range int32(partitions) {
		topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: p, Offset: -1})
	}

	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = append(req.Topics, topic)
	_, _ = req.RequestWith(ctx, f.clients[0]) // the next one makes up for it
}

// check fails unless each broker was given as many records as were acknowledged.
func (f *flood) check() {
	if failed := f.failed.Load(); failed > 0 {
		f.site.T.Errorf("%d records of the flood failed", failed)
	}

	for _, n := range f.site.Serving() {
		harness.WaitFor(f.site.T, "the flood on each broker", 3*patience, func(ctx context.Context) error {
			var sum int64
			for p := range int32(partitions) {
				end, err := harness.EndOffset(ctx, n.Broker.Addr(), floodTopic, p)
				if err != nil {
					return err
				}
				sum += end
			}

			if acked := f.acked.Load(); sum < acked || sum > acked+f.failed.Load() {
				return fmt.Errorf("the broker of node %d got %d records, and %d were acknowledged", n.ID, sum, acked)
			}
			return nil
		})
	}
}

func (f *flood) mibPerSecond(span time.Duration) float64 {
	return float64(f.acked.Load()*floodRecord) / (1 << 20) / span.Seconds()
}
