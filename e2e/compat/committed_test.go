//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// committedLog is a topic on one broker, up to the stable offsets.
type committedLog struct {
	records []fullRecord // what read_committed shows
	aborted int          // records
	markers int
	open    bool // a transaction has not ended
}

// readCommitted reads a topic from a broker. It fetches by itself, because a consumer does
// not say when it has passed the last aborted record.
func readCommitted(ctx context.Context, addr, topic string, partitions int32) (l committedLog, err error) {
	conn := &harness.KeptConn{Addr: addr}
	defer conn.Close()
	for p := range partitions {
		next, err := harness.ListOffset(ctx, addr, topic, p, -2)
		if err != nil {
			return l, err
		}
		for {
			got, err := fetchCommitted(ctx, conn, topic, p, next)
			if err != nil {
				return l, err
			}
			if next, err = l.add(got, next); err != nil {
				return l, fmt.Errorf("read %s/%d from %s: %w", topic, p, addr, err)
			}
			if next >= got.LastStableOffset {
				l.open = l.open || got.LastStableOffset < got.HighWatermark
				break
			}
		}
	}
	return l, nil
}

func fetchCommitted(ctx context.Context, conn *harness.KeptConn, topic string, partition int32, from int64) (*kmsg.FetchResponseTopicPartition, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, from, 8<<20
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(11)
	req.IsolationLevel, req.Topics = 1, []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := conn.RoundTrip(ctx, req)
	if err != nil {
		return nil, err
	}
	topics := resp.(*kmsg.FetchResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("the response of %s to a fetch has no %s/%d", conn.Addr, topic, partition)
	}
	return &topics[0].Partitions[0], nil
}

// add takes in what was fetched from an offset, and returns where to go on.
func (l *committedLog) add(got *kmsg.FetchResponseTopicPartition, from int64) (int64, error) {
	var fillersEnd int64
	got.RecordBatches, fillersEnd = withoutLongFillers(got.RecordBatches)
	opts := kgo.ProcessFetchPartitionOpts{Partition: got.Partition, Offset: from, IsolationLevel: kgo.ReadUncommitted(), KeepControlRecords: true}
	all, _ := kgo.ProcessFetchPartition(opts, got, kgo.DefaultDecompressor(), nil)
	opts.IsolationLevel = kgo.ReadCommitted()
	shown, next := kgo.ProcessFetchPartition(opts, got, kgo.DefaultDecompressor(), nil)
	l.aborted += len(all.Records) - len(shown.Records)
	for _, r := range shown.Records {
		if r.Attrs.IsControl() {
			l.markers++
		} else if string(r.Key) != "lockstep.filler" { // of a restored topic; nodes hide them from clients
			l.records = append(l.records, toFull(r))
		}
	}
	return max(next, fillersEnd), errors.Join(all.Err, shown.Err)
}

// withoutLongFillers leaves out the fillers of a gap by their headers, because decoding millions of their records takes minutes. It
// also returns where the last of them ends.
func withoutLongFillers(batches []byte) (kept []byte, fillersEnd int64) {
	const prefix, fillerTimestamp, longFiller = 12, 1, 1000
	for {
		var b kmsg.RecordBatch
		if b.ReadFrom(batches) != nil { // the end, or an incomplete last batch
			return kept, fillersEnd
		}
		size := prefix + int(b.Length)
		if b.MaxTimestamp == fillerTimestamp && b.NumRecords > longFiller {
			fillersEnd = b.FirstOffset + int64(b.LastOffsetDelta) + 1
		} else {
			kept = append(kept, batches[:size]...)
		}
		batches = batches[size:]
	}
}

// readLiving is readCommitted from a broker that runs, as does its node.
func readLiving(ctx context.Context, c *harness.Cluster, topic string, partitions int32) (committedLog, error) {
	for _, n := range c.Nodes {
		if n.Running() && !n.Broker.Proc.Exited() {
			return readCommitted(ctx, n.Broker.Addr(), topic, partitions)
		}
	}
	return committedLog{}, errors.New("no node runs")
}

// settledLog waits until all brokers show the same of a topic, and no transaction is open.
func settledLog(ctx context.Context, c *harness.Cluster, topic string, partitions int32) (first committedLog, err error) {
	err = soon(ctx, time.Minute, func(ctx context.Context) error {
		for i, n := range c.Nodes {
			l, err := readCommitted(ctx, n.Broker.Addr(), topic, partitions)
			switch {
			case err != nil:
				return err
			case l.open:
				return fmt.Errorf("broker of node %d has an open transaction in %s", n.ID, topic)
			case i == 0:
				first = l
			case !slices.Equal(first.records, l.records) || first.aborted != l.aborted || first.markers != l.markers:
				return fmt.Errorf("brokers of node %d and %d hold different records of %s", c.Nodes[0].ID, n.ID, topic)
			}
		}
		return nil
	})
	return first, err
}

// holds reads a topic on one broker and says what want thinks of its committed records.
func (r *compatRun) holds(ctx context.Context, topic string, partitions int32, want func([]fullRecord) error) error {
	l, err := readLiving(ctx, r.c, topic, partitions)
	if err != nil {
		return err
	}
	return want(l.records)
}

// everywhere asks the same of all three brokers, once nothing writes any more.
func (r *compatRun) everywhere(ctx context.Context, topic string, partitions int32, want func([]fullRecord) error) error {
	l, err := settledLog(ctx, r.c, topic, partitions)
	if err != nil {
		return err
	}
	return want(l.records)
}

// steadyFeed produces the records of 50 numbers a second, from 0 on.
type steadyFeed struct {
	cancel context.CancelFunc
	done   chan struct{}
	sent   int
	err    error
}

func startFeed(ctx context.Context, bootstrap []string, records func(i int) []*kgo.Record, opts ...kgo.Opt) (*steadyFeed, error) {
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), opts...)...)
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	f := &steadyFeed{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(f.done)
		defer cl.Close()
		defer context.AfterFunc(ctx, cl.Close)() // records under way would outlast the context
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for ; f.err == nil && running.Err() == nil; <-tick.C {
			var some []*kgo.Record
			for range 5 {
				some = append(some, records(f.sent)...)
				f.sent++
			}
			f.err = cl.ProduceSync(ctx, some...).FirstErr()
		}
	}()
	return f, nil
}

// stop returns how many numbers were sent; all of them are acknowledged. It may be called again.
func (f *steadyFeed) stop() (int, error) {
	f.cancel()
	<-f.done
	return f.sent, f.err
}

// openAt returns the stable offsets of the partitions in which a broker has an open transaction.
func openAt(ctx context.Context, addr, topic string, partitions int32) (map[int32]int64, error) {
	conn := &harness.KeptConn{Addr: addr}
	defer conn.Close()
	open := map[int32]int64{}
	for p := range partitions {
		end, err := harness.EndOffset(ctx, addr, topic, p)
		if err != nil {
			return nil, err
		}
		got, err := fetchCommitted(ctx, conn, topic, p, end)
		if err != nil {
			return nil, err
		}
		if got.LastStableOffset < got.HighWatermark {
			open[p] = got.LastStableOffset
		}
	}
	return open, nil
}

// whileOpen returns at a moment when a broker has an open transaction in a topic.
func whileOpen(ctx context.Context, addr, topic string, partitions int32) error {
	return soon(ctx, time.Minute, func(ctx context.Context) error {
		open, err := openAt(ctx, addr, topic, partitions)
		if err == nil && len(open) == 0 {
			err = fmt.Errorf("%s has no open transaction in %s", addr, topic)
		}
		return err
	})
}

// killInTransaction kills a producer while a transaction of its own is open in a topic. To know
// whose it is, it suspends the producer and sees whether a stable offset stays for a second.
func (a *runningApp) killInTransaction(ctx context.Context, addr, topic string, partitions int32) error {
	return a.until(ctx, func(ctx context.Context) error {
		if err := a.proc.Signal(syscall.SIGSTOP); err != nil {
			return err
		}
		before, err := openAt(ctx, addr, topic, partitions)
		if len(before) > 0 {
			<-time.After(time.Second)
			var after map[int32]int64
			after, err = openAt(ctx, addr, topic, partitions)
			for p, stable := range after {
				if was, ok := before[p]; ok && was == stable {
					return a.proc.Kill9()
				}
			}
		}
		// It runs for a while, also if this try took longer than the wait between two.
		resumed := a.proc.Signal(syscall.SIGCONT)
		<-time.After(200 * time.Millisecond)
		return errors.Join(fmt.Errorf("it has no open transaction in %s", topic), err, resumed)
	})
}
