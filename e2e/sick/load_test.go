//go:build e2e

package sick

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

const (
	partitions = 3 // one in each Raft group
	patience   = time.Minute
)

type loadOpts struct {
	every    time.Duration // between two records of a partition, in place of 50 ms
	keyBytes int
	client   []kgo.Opt // of the prompt producer
}

// load is idempotent producers that write to every partition at a fixed rate.
type load struct {
	t       *testing.T
	history *harness.History
	prompt  *producer // looks for a new leader at once, so its pauses are the cluster's
	plain   *producer // has franz-go's defaults; only on Kafka
	all     []*producer
	cancel  context.CancelFunc
	senders sync.WaitGroup
}

type producer struct {
	name   string
	client *kgo.Client

	mu     sync.Mutex
	acks   [partitions][]time.Time
	newest [partitions]time.Time // when the last acknowledged record was sent
}

// write starts the load on a new topic, and returns when every partition is written.
func (s *site) write(topic string, o loadOpts) {
	s.CreateTopic(s.Nodes[0], topic, partitions)
	ctx, cancel := context.WithCancel(s.T.Context())
	l := &load{t: s.T, history: harness.NewHistory(topic), cancel: cancel}
	s.load = l

	if o.every == 0 {
		o.every = 50 * ms
	}
	prompt := []kgo.Opt{kgo.MetadataMinAge(50 * ms), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * ms }), kgo.AlwaysRetryEOF()}
	l.prompt = l.start(ctx, "prompt", s.Bootstrap(), o, slices.Concat(prompt, o.client)...)
	if s.Nodes[0].Broker.Dist != nil {
		l.plain = l.start(ctx, "plain", s.Bootstrap(), o)
	}

	if !l.awaitWrites() {
		s.T.Fatal("no writes before the fault")
	}
}

func (l *load) start(ctx context.Context, name string, bootstrap []string, o loadOpts, opts ...kgo.Opt) *producer {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(bootstrap...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	check(l.t, err)
	l.t.Cleanup(func() {
		l.senders.Wait()
		client.Close()
	})

	p := &producer{name: name, client: client}
	l.all = append(l.all, p)
	l.senders.Go(func() {
		for harness.Pause(ctx, o.every) {
			for partition := range int32(partitions) {
				p.send(l.history, partition, o.keyBytes)
			}
		}
	})
	return p
}

// send does not wait. A record that fails stays unacknowledged in the history.
func (p *producer) send(h *harness.History, partition int32, keyBytes int) {
	counter, sent := h.Sent(p.name, partition), time.Now()
	r := &kgo.Record{Topic: h.Topic, Partition: partition, Key: random(keyBytes), Value: []byte(harness.Payload(p.name, counter, partition))}

	p.client.TryProduce(context.Background(), r, func(r *kgo.Record, err error) {
		if err != nil {
			return
		}

		p.mu.Lock()
		p.acks[partition] = append(p.acks[partition], time.Now())
		p.newest[partition] = sent
		p.mu.Unlock()
		h.Ack(p.name, counter, r.Offset, time.Now())
	})
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// awaitWrites reports whether each producer gets a record acknowledged in each partition that it sends a second
// from now or later. That second leaves no doubt that the record met the fault.
func (l *load) awaitWrites() bool {
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()

	from := time.Now().Add(time.Second)
	behind := func(p *producer) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return slices.ContainsFunc(p.newest[:], from.After)
	}
	return l.history.WaitFor(ctx, func() bool { return !slices.ContainsFunc(l.all, behind) }) == nil
}

// pause is the longest time without an acknowledgement in any partition, from a moment until now.
func (p *producer) pause(since time.Time) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, acks := range p.acks {
		last := since
		for _, at := range slices.Concat(acks, []time.Time{time.Now()}) {
			if at.After(last) {
				longest, last = max(longest, at.Sub(last)), at
			}
		}
	}
	return longest
}

// stop returns when every record has its response.
func (l *load) stop() {
	l.cancel()
	l.senders.Wait()

	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	var err error
	for _, p := range l.all {
		err = errors.Join(err, p.client.Flush(ctx))
	}
	check(l.t, err)
}
