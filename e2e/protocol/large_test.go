//go:build e2e

package protocol

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	largeTopic      = "large"
	smallTopic      = "small"
	largePartitions = 96 // enough for thirty on each of three nodes
	smallPartitions = 12
	largeBatches    = 30 // of a request
	largeBatch      = 1_000_000
	largeProducers  = 10
	largeBudget     = 1 << 30         // limits.memory_budget
	largeBeside     = 2 * time.Minute // at most, for what the load is compared with
)

// TestLargeRequests has ten producers send requests of 30 MB, each the next one as
// soon as it has its response, for LARGE_SECONDS, and a small one beside them: every
// batch is acknowledged once and is on all brokers, and no proxy takes more memory
// than its budget. The times are printed beside those of requests of 1 MB at the
// same rate and of an idle cluster. With LARGE_NATIVE=1 a native cluster of three
// brokers gets the same.
func TestLargeRequests(t *testing.T) {
	span := time.Duration(harness.EnvInt(t, "LARGE_SECONDS", 10)) * time.Second
	config := map[string]string{"retention.bytes": "8388608", "segment.bytes": "8388608", "file.delete.delay.ms": "1000"}
	cleaning := func(b *harness.Broker) { b.Settings = append(b.Settings, "log.retention.check.interval.ms=5000") }
	c := harness.NewClusterWith(t, harness.ClusterOpts{Prepare: func(_ *testing.T, n *harness.Node) { cleaning(n.Broker) }})
	k := &harness.Contestant{Name: "Lockstep", Seeds: c.Bootstrap(), Cluster: c, Config: config, Copies: 3}
	for _, n := range c.Nodes {
		k.Proxies = append(k.Proxies, n.Proc)
	}
	heap := watchHeap(t, c)
	fillDefaultClient(t, c)
	l := compareLarge(t, k, span)
	peak, largest := harness.Used(k.Proxies).Peak, heap()
	t.Logf("%s: largest proxy %.0f MiB resident, %.0f MiB of Go heap in use", k.Name, peak/(1<<20), largest/(1<<20))
	if peak > largeBudget || largest > largeBudget {
		t.Errorf("a proxy took %.0f MiB, more than its budget", max(peak, largest)/(1<<20))
	}
	l.check(t)
	c.WaitHealthy()
	c.Trusted(t.Context())
	c.VerifyWithin(3 * time.Minute)

	if os.Getenv("LARGE_NATIVE") == "1" {
		for _, n := range c.Nodes {
			n.StopProxy(t)
			n.Broker.Kill9(t)
		}
		compareLarge(t, harness.Native(t, "native", "native cluster", config), min(span, largeBeside)).check(t)
	}
}

// compareLarge runs the loads one after the other and prints their figures.
func compareLarge(t *testing.T, k *harness.Contestant, span time.Duration) *largeLoad {
	t.Helper()
	l := &largeLoad{k: k, again: map[string]int{}, acked: map[harness.TopicPartition]map[int64]uint64{}}
	l.large, l.small = l.topic(t, largeTopic, largePartitions, largeBatches), l.topic(t, smallTopic, smallPartitions, 1)
	beside := min(span, largeBeside)
	idle := l.run(t, 0, 0, 0, beside/3)
	large := l.run(t, largeProducers, largeBatches, 0, span)
	ones := l.run(t, largeProducers, 1, large.rate, beside)
	t.Logf("%s, %d producers, each with one request under way; a small producer beside them at each node:", k.Name, largeProducers)
	t.Logf("  requests of %d MB: %5.1f MB/s, answered after p50 %.0f ms, worst %.0f ms; small p50 %.1f ms, p99 %.0f ms, worst %.0f ms",
		largeBatches, large.rate/1e6, large.lat.At(0.5), large.lat.At(1), large.small.At(0.5), large.small.At(0.99), large.small.At(1))
	t.Logf("  requests of 1 MB:  %5.1f MB/s, answered after p50 %.0f ms, worst %.0f ms; small p50 %.1f ms, p99 %.0f ms, worst %.0f ms",
		ones.rate/1e6, ones.lat.At(0.5), ones.lat.At(1), ones.small.At(0.5), ones.small.At(0.99), ones.small.At(1))
	t.Logf("  nothing:           small p50 %.1f ms, p99 %.0f ms, worst %.0f ms", idle.small.At(0.5), idle.small.At(0.99), idle.small.At(1))
	return l
}

// largeLoad is what producers do to one contestant, and what they were told.
type largeLoad struct {
	k            *harness.Contestant
	large, small []leaderOf
	next         atomic.Uint64

	mu    sync.Mutex
	again map[string]int                              // batches that were sent again, by what the node said
	acked map[harness.TopicPartition]map[int64]uint64 // the number of the batch at each offset
}

// leaderOf is a node and the partitions of a topic that it leads.
type leaderOf struct {
	addr, topic string
	led         []int32
}

// largeRun is one load's figures.
type largeRun struct {
	rate       float64 // bytes per second
	lat, small harness.Latencies
}

// topic makes a topic of which each node leads at least so many partitions.
func (l *largeLoad) topic(t *testing.T, topic string, partitions, least int) (leaders []leaderOf) {
	t.Helper()
	if err := l.k.Topic(t.Context(), topic, partitions); err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(9)
	mt := kmsg.NewMetadataRequestTopic()
	mt.Topic = new(topic)
	req.Topics = append(req.Topics, mt)
	resp, err := harness.RawCall[*kmsg.MetadataResponse](t.Context(), l.k.Seeds[0], req)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range resp.Brokers {
		n := leaderOf{addr: fmt.Sprintf("%s:%d", b.Host, b.Port), topic: topic}
		for _, p := range resp.Topics[0].Partitions {
			if p.Leader == b.NodeID {
				n.led = append(n.led, p.Partition)
			}
		}
		if len(n.led) < least {
			t.Fatalf("node %d leads %d partitions of %s, want %d", b.NodeID, len(n.led), topic, least)
		}
		leaders = append(leaders, n)
	}
	for p := range int32(partitions) {
		l.acked[harness.TopicPartition{Topic: topic, Partition: p}] = map[int64]uint64{}
	}
	return leaders
}

// run has producers send requests of so many batches for a span, at a rate in bytes
// per second for all of them or, if that is 0, as fast as responses come. Beside
// them a small producer asks each node 50 times a second.
func (l *largeLoad) run(t *testing.T, producers, batches int, rate float64, span time.Duration) *largeRun {
	t.Helper()
	r := &largeRun{}
	ctx, stop := context.WithTimeout(t.Context(), span)
	defer stop()
	var wg sync.WaitGroup
	var sent atomic.Int64
	begin := time.Now()
	produce := func(to leaderOf, pace time.Duration, size, batches int, lat *harness.Latencies) {
		conn, err := net.Dial("tcp", to.addr)
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		body := newLargeBatch(size)
		tick := time.NewTicker(max(pace, 1))
		defer tick.Stop()
		for from := rand.IntN(len(to.led)); ctx.Err() == nil; from += batches {
			if pace > 0 {
				select {
				case <-tick.C:
				case <-ctx.Done():
					return
				}
			}
			req, numbers := l.request(to, from, batches, body)
			at := time.Now()
			if err := l.send(conn, req, numbers); err != nil {
				t.Errorf("%s, %d batches of %d bytes, after %s: %v", to.addr, batches, size, time.Since(at), err)
				return
			}
			lat.Add(time.Since(at))
			sent.Add(int64(size * batches))
		}
	}
	for i := range producers {
		pace := time.Duration(0)
		if rate > 0 {
			pace = time.Duration(float64(producers*batches*largeBatch) / rate * float64(time.Second))
		}
		wg.Go(func() { produce(l.large[i%len(l.large)], pace, largeBatch, batches, &r.lat) })
	}
	for _, to := range l.small {
		wg.Go(func() { produce(to, 20*time.Millisecond, 1000, 1, &r.small) })
	}
	wg.Wait()
	r.rate = float64(sent.Load()) / time.Since(begin).Seconds()
	return r
}

// newLargeBatch is a batch of one record and about size bytes that do not compress.
func newLargeBatch(size int) []byte {
	value := make([]byte, size-100)
	r := rand.NewChaCha8([32]byte{1})
	_, _ = r.Read(value)
	return harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{string(value)}}.Encode()
}

// request has a batch with a number of its own for each of some partitions.
func (l *largeLoad) request(to leaderOf, from, batches int, body []byte) (*kmsg.ProduceRequest, map[int32]uint64) {
	numbers := map[int32]uint64{}
	var req *kmsg.ProduceRequest
	for i := range batches {
		p, n := to.led[(from+i)%len(to.led)], l.next.Add(1)
		b := slices.Clone(body)
		binary.BigEndian.PutUint64(b[len(b)-9:], n) // before the count of headers
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], harness.Castagnoli))
		one := harness.RawProduceRequest(to.topic, p, b, time.Minute)
		if req == nil {
			req = one
		} else {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, one.Topics[0].Partitions...)
		}
		numbers[p] = n
	}
	return req, numbers
}

// largePatience is how long a request may take in all.
const largePatience = 2 * time.Minute

// send returns an error unless every batch is acknowledged. What a node that is not
// sure to lead has not taken (it had no CPU for a moment) is sent again, as by any
// client.
func (l *largeLoad) send(conn net.Conn, req *kmsg.ProduceRequest, numbers map[int32]uint64) error {
	deadline := time.Now().Add(largePatience)
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	for {
		resp, err := harness.RoundTripOn(conn, req)
		if err != nil {
			return err
		}
		again, err := l.note(req, resp.(*kmsg.ProduceResponse), numbers)
		if err != nil || len(again) == 0 {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%d partitions had no leader for %s", len(again), largePatience)
		}
		req.Topics[0].Partitions = again
		<-time.After(50 * time.Millisecond) // a client's retry.backoff.ms
	}
}

// note takes a response down and returns what must be sent again.
func (l *largeLoad) note(req *kmsg.ProduceRequest, resp *kmsg.ProduceResponse, numbers map[int32]uint64) (again []kmsg.ProduceRequestTopicPartition, err error) {
	sent, parts := req.Topics[0], resp.Topics[0].Partitions
	if len(parts) != len(sent.Partitions) {
		return nil, fmt.Errorf("%d of %d partitions are answered", len(parts), len(sent.Partitions))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range parts {
		acked := l.acked[harness.TopicPartition{Topic: sent.Topic, Partition: p.Partition}]
		// Kafka responds to those that it refuses first.
		i := slices.IndexFunc(sent.Partitions, func(s kmsg.ProduceRequestTopicPartition) bool { return s.Partition == p.Partition })
		switch n, twice := acked[p.BaseOffset]; {
		case i < 0:
			return nil, fmt.Errorf("partition %d is answered, and was not asked for", p.Partition)
		case p.ErrorCode == kerr.NotLeaderForPartition.Code, p.ErrorCode == kerr.UnknownTopicOrPartition.Code: // not there yet
			again = append(again, sent.Partitions[i])
			why := "does not lead"
			if p.ErrorMessage != nil {
				why = *p.ErrorMessage
			}
			l.again[why]++
		case p.ErrorCode != 0:
			return nil, fmt.Errorf("partition %d: %w", p.Partition, kerr.ErrorForCode(p.ErrorCode))
		case twice:
			return nil, fmt.Errorf("partition %d: offset %d was given to batches %d and %d", p.Partition, p.BaseOffset, n, numbers[p.Partition])
		default:
			acked[p.BaseOffset] = numbers[p.Partition]
		}
	}
	return again, nil
}

// check reads what retention has left: every record is the one that was acknowledged
// at its offset, and there are no others.
func (l *largeLoad) check(t *testing.T) {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(l.k.Seeds), kgo.ConsumeTopics(largeTopic, smallTopic), kgo.FetchMaxPartitionBytes(4<<20))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	read, total := 0, 0
	missing := map[harness.TopicPartition]bool{}
	for tp, acked := range l.acked {
		total += len(acked)
		missing[tp] = len(acked) > 0
	}
	maps.DeleteFunc(missing, func(_ harness.TopicPartition, some bool) bool { return !some })
	for len(missing) > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read after %d records, %d partitions are missing: %v", read, len(missing), err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			tp, got := harness.TopicPartition{Topic: r.Topic, Partition: r.Partition}, binary.BigEndian.Uint64(r.Value[len(r.Value)-8:])
			if want, ok := l.acked[tp][r.Offset]; !ok || got != want {
				t.Errorf("%v, offset %d: batch %d, acknowledged was %d (%v)", tp, r.Offset, got, want, ok)
			}
			read++
			if r.Offset == int64(len(l.acked[tp]))-1 {
				delete(missing, tp)
			}
		})
	}
	t.Logf("%s: %d batches acknowledged, each at an offset of its own; the %d that retention left are the same; sent again: %v", l.k.Name, total, read, l.again)
}

// watchHeap samples the nodes' heaps; the function that it returns ends that and
// says what the largest was.
func watchHeap(t *testing.T, c *harness.Cluster) (largest func() float64) {
	ctx, stop := context.WithCancel(t.Context())
	var worst float64
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(500 * time.Millisecond)
		defer tick.Stop()
		for ctx.Err() == nil {
			for _, n := range c.Nodes {
				worst = max(worst, heapInUse(n))
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
	})
	return func() float64 {
		stop()
		wg.Wait()
		return worst
	}
}

// heapInUse is 0 if the node does not respond.
func heapInUse(n *harness.Node) (bytes float64) {
	resp, err := n.AdminClient().Get(n.AdminURL() + "/metrics")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if _, err := fmt.Sscanf(lines.Text(), "go_memstats_heap_inuse_bytes %g", &bytes); err == nil {
			return bytes
		}
	}
	return 0
}
