//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// finalReadings counts the partitions with transactions, through so many nodes and from their brokers.
func finalReadings(brokers int) int {
	return 2 * brokers * int(mixedTopic.partitions+keysTopic.partitions+copiesTopic.partitions)
}

// committedReader reads one node's copy with read_committed, from its start. It names the node's rack,
// so a follower serves it too. One goroutine uses it.
type committedReader struct {
	x        *transactions
	node     *harness.Node
	name     string
	direct   bool // from the broker
	metadata bool // it knows which partitions the node leads
	conn     harness.KeptConn
	parts    map[harness.TopicPartition]*progress
}

// progress is how far a reader is in a partition, and what the last response said.
type progress struct {
	next, stable, end int64
	leads, answered   bool
	// drained says that there is nothing more to read below the stable offset.
	drained bool
	// idle counts the responses in a row that did not advance the reader.
	idle int
}

func (x *transactions) reader(n *harness.Node, name string, direct bool) *committedReader {
	r := &committedReader{x: x, node: n, name: name, direct: direct, conn: harness.KeptConn{Addr: n.KafkaAddr()}, parts: map[harness.TopicPartition]*progress{}}
	if direct {
		r.conn.Addr = n.Broker.Addr()
	}
	for _, topic := range transactionTopics {
		for p := range topic.partitions {
			r.parts[harness.TopicPartition{Topic: topic.name, Partition: p}] = new(progress)
		}
	}
	return r
}

// keepReading follows a node's copy. Now and then it begins again, for the copy may have been replaced.
func (x *transactions) keepReading(n *harness.Node) {
	for pass := 0; x.alive.Err() == nil; pass++ {
		r := x.reader(n, fmt.Sprintf("committed-node-%d.%d", n.ID, pass), false)
		for i := 0; i < 60 && harness.Pause(x.alive, 250*time.Millisecond); i++ {
			if i%4 == 0 {
				r.findLeaders(x.alive)
			}
			_ = r.fetch(x.alive) // a node may be down, or not serve
		}
		r.cover(false)
	}
}

// readLast reads each copy when it has caught up, or as it is if it does not.
func (x *transactions) readLast(ctx context.Context, within time.Duration) {
	var all sync.WaitGroup
	for _, n := range x.l.c.Serving() {
		for direct, name := range map[bool]string{false: "last-committed-node-", true: "last-committed-broker-"} {
			all.Go(func() {
				r := x.reader(n, fmt.Sprint(name, n.ID), direct)
				limit, cancel := context.WithTimeout(ctx, within)
				defer cancel()
				if err := r.readAll(limit); err != nil {
					x.l.fatal("%s does not reach the end: %v", r.name, err)
				}
				r.cover(true)
			})
		}
	}
	all.Wait()
}

// readAll reads until the copy is as long as the leader's, and stable to its end.
func (r *committedReader) readAll(ctx context.Context) error {
	for {
		err := r.fetch(ctx)
		r.x.mu.Lock()
		for tp, p := range r.parts {
			if want := r.x.ends[tp]; err == nil && (p.end < want || p.stable < p.end || !p.drained) {
				err = fmt.Errorf("%s/%d is read up to %d, stable up to %d, and ends at %d; it must reach %d", tp.Topic, tp.Partition, p.next, p.stable, p.end, want)
			}
		}
		r.x.mu.Unlock()
		if err == nil || !harness.Pause(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

// noteEnds makes the last readers go as far as the leaders' logs, which end with unacknowledged records and markers.
func (x *transactions) noteEnds(ctx context.Context) error {
	for _, topic := range transactionTopics {
		for p := range topic.partitions {
			leader := x.l.lookUp(topic, p)
			if leader == 0 {
				return fmt.Errorf("%s/%d has no leader", topic.name, p)
			}
			end, err := harness.EndOffset(ctx, x.l.c.Node(leader).KafkaAddr(), topic.name, p)
			if err != nil {
				return err
			}
			x.reaches(harness.TopicPartition{Topic: topic.name, Partition: p}, end)
		}
	}
	return nil
}

// cover writes how far the reader has come, and closes it.
func (r *committedReader) cover(final bool) {
	r.conn.Close()
	for tp, p := range r.parts {
		e := check.Event{Kind: check.Covered, By: r.name, Topic: tp.Topic, Partition: tp.Partition, Offset: p.next}
		if final && p.answered {
			e.Offset, e.Reading = p.stable, &check.Reading{End: p.end, Direct: r.direct, Final: true}
		}
		r.x.l.log.Add(e)
	}
}

func (r *committedReader) ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	resp, err := r.conn.RoundTrip(ctx, req)
	if err != nil {
		r.conn.Close()
	}
	return resp, err
}

func (r *committedReader) findLeaders(ctx context.Context) {
	req := &kmsg.MetadataRequest{Version: 9}
	for _, topic := range transactionTopics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(topic.name)})
	}
	resp, err := r.ask(ctx, req)
	if err != nil {
		return
	}
	r.metadata = true
	for _, topic := range resp.(*kmsg.MetadataResponse).Topics {
		for _, p := range topic.Partitions {
			r.parts[harness.TopicPartition{Topic: *topic.Topic, Partition: p.Partition}].leads = int(p.Leader) == r.node.ID
		}
	}
}

// fetch asks once for all partitions.
func (r *committedReader) fetch(ctx context.Context) error {
	const most = 16 << 20
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(11)
	req.ReplicaID, req.MaxBytes, req.Rack, req.IsolationLevel = -1, most, r.node.Rack(), 1
	for _, topic := range transactionTopics {
		asked := kmsg.FetchRequestTopic{Topic: topic.name}
		for i := range topic.partitions {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = i, r.parts[harness.TopicPartition{Topic: topic.name, Partition: i}].next, most
			asked.Partitions = append(asked.Partitions, p)
		}
		req.Topics = append(req.Topics, asked)
	}
	resp, err := r.ask(ctx, req)
	if err != nil {
		return err
	}
	answered := 0
	for _, topic := range resp.(*kmsg.FetchResponse).Topics {
		for i := range topic.Partitions {
			answered++
			err = errors.Join(err, r.take(topic.Topic, &topic.Partitions[i]))
		}
	}
	if answered != len(r.parts) {
		err = errors.Join(err, fmt.Errorf("the answer has %d of %d partitions", answered, len(r.parts)))
	}
	return err
}

// A compacted log may end below its stable offset, so a reader also ends when it stops advancing. One response does not show that:
// a node returns no records for each segment that has only fillers, and continues after it when it is asked again.
const idleResponsesAtTheEnd = 20

// take writes the rows of one partition's response.
func (r *committedReader) take(topic string, got *kmsg.FetchResponseTopicPartition) error {
	p := r.parts[harness.TopicPartition{Topic: topic, Partition: got.Partition}]
	if got.ErrorCode != 0 {
		return fmt.Errorf("%s/%d: %w", topic, got.Partition, kerr.ErrorForCode(got.ErrorCode))
	}
	part, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: p.next, Topic: topic, Partition: got.Partition, IsolationLevel: kgo.ReadCommitted()},
		got, kgo.DefaultDecompressor(), nil)
	if part.Err != nil {
		r.x.l.fatal("%s cannot decode %s/%d from %d on: %v", r.name, topic, got.Partition, p.next, part.Err)
		return part.Err
	}
	for _, rec := range part.Records {
		if r.direct && string(rec.Key) == "lockstep.filler" {
			continue
		}
		e := check.Record(check.Given, topic, got.Partition, rec.Offset, string(rec.Value))
		if e.By, e.Leading = r.name, p.leads; r.metadata {
			e.Node = r.node.ID
		}
		r.x.l.log.Add(e)
	}
	p.idle++
	if next > p.next {
		p.idle = 0
	}
	p.answered, p.drained = true, p.idle >= idleResponsesAtTheEnd || next >= got.LastStableOffset
	p.next, p.stable, p.end = max(p.next, next), got.LastStableOffset, got.HighWatermark
	return nil
}

// notePositions writes the copiers' committed offsets, which must be stable.
func (x *transactions) notePositions(ctx context.Context) error {
	asked := kmsg.OffsetFetchRequestTopic{Topic: mixedTopic.name}
	for p := range mixedTopic.partitions {
		asked.Partitions = append(asked.Partitions, p)
	}
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: copiersGroup, Topics: []kmsg.OffsetFetchRequestTopic{asked}, RequireStable: true}
	return x.askCoordinator(ctx, req, func(r kmsg.Response) error {
		got := r.(*kmsg.OffsetFetchResponse)
		if got.ErrorCode != 0 {
			return kerr.ErrorForCode(got.ErrorCode)
		}
		if len(got.Topics) != 1 || len(got.Topics[0].Partitions) != len(asked.Partitions) {
			return fmt.Errorf("the answer has %+v", got.Topics)
		}
		for _, p := range got.Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return kerr.ErrorForCode(p.ErrorCode)
			}
			x.l.log.Add(check.Event{Kind: check.Position, Topic: mixedTopic.name, Partition: p.Partition, Offset: max(p.Offset, 0)})
		}
		return nil
	})
}
