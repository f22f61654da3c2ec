package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/kafkawire"
)

// simBatch is a client's batch, and what became of it. Each record has a number.
type simBatch struct {
	part       kafkawire.Part
	numbers    []uint64
	idempotent bool
	gap        bool // its sequence is far ahead

	// guarded by the world's mu
	attempts int  // proposals that were not certainly dropped
	appended bool // one of them got that verdict
	unknown  bool // one of them has an unknown outcome
	acked    bool
}

// simProducer is a producer's identity in its next batch.
type simProducer struct {
	id       int64 // -1: none
	sequence int32
}

var simPlain = simProducer{-1, -1}

var simSnappy = sync.OnceValues(func() (kgo.Compressor, error) { return kgo.DefaultCompressor(kgo.SnappyCompression()) })

func newSimBatch(by simProducer, snappy bool, numbers ...uint64) *simBatch {
	b := kmsg.RecordBatch{Magic: 2, LastOffsetDelta: int32(len(numbers) - 1), NumRecords: int32(len(numbers)),
		FirstTimestamp: time.Now().UnixMilli(), MaxTimestamp: time.Now().UnixMilli(), ProducerID: by.id, FirstSequence: by.sequence}
	if by.id < 0 {
		b.ProducerEpoch = -1
	}
	for i, number := range numbers {
		r := kmsg.Record{OffsetDelta: int32(i), Value: make([]byte, 8+number%200)}
		binary.BigEndian.PutUint64(r.Value, number)
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records = r.AppendTo(b.Records)
	}
	if snappy {
		c, err := simSnappy()
		if err != nil {
			panic(err)
		}
		records, codec := c.Compress(new(bytes.Buffer), b.Records)
		b.Records, b.Attributes = records, int16(codec)
	}
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], castagnoli))
	part, rejection := kafkawire.CheckPart(raw, &kafkawire.Limits{MaxMergedBytes: kafkawire.MaxMergedBytes})
	if rejection != nil || !part.Merges() {
		panic(fmt.Sprint("a batch of the load cannot be merged: ", rejection))
	}
	return &simBatch{part: part, numbers: numbers, idempotent: by.id >= 0}
}

var simDecompressor = kgo.DefaultDecompressor()

// simNumbers reads a batch of the log as a consumer does.
func simNumbers(b kafkawire.Batch) (numbers []uint64, err error) {
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: b}, simDecompressor, nil)
	for i, r := range got.Records {
		if r.Offset != b.BaseOffset()+int64(i) || len(r.Value) < 8 {
			return nil, fmt.Errorf("record %d has offset delta %d and %d bytes", i, r.Offset-b.BaseOffset(), len(r.Value))
		}
		numbers = append(numbers, binary.BigEndian.Uint64(r.Value))
	}
	if got.Err == nil && len(numbers) != int(b.Count()) {
		return nil, fmt.Errorf("it has %d records, and says %d", len(numbers), b.Count())
	}
	return numbers, got.Err
}

// simCounts is what the clients of a round have met.
type simCounts struct {
	Merged     int // parts that were appended in a merged batch
	Repeats    int // parts that were taken out of one as repeats
	Gaps       int // and for a gap in their sequence
	Withdrawn  int
	SentOnly   int // entries that a follower got from a leader that crashed before it wrote them
	Unknown    int // batches whose leader lost its leadership, and did not learn their outcome
	Recognised int // repeats of batches that were appended by an attempt without a response

	Committed, Aborted            int // transactions
	LateBatches, EndsBelow        int
	Truncations, MarkersTruncated int
	ResumedOpen                   int // replays from a checkpoint with an open transaction

	RefusedCopies int // by nodes, after drills

	Raft simRaftCounts
}

// simAttempt is one proposal of a batch.
type simAttempt struct {
	proposer.Batch
	of        *simBatch
	node      *Node
	wasAcked  bool          // when it began
	responded chan struct{} // closing it panics at a second response
}

func (w *simWorld) propose(n *Node, b *simBatch) *simAttempt {
	w.mu.Lock()
	b.attempts++
	a := &simAttempt{of: b, node: n, wasAcked: b.acked, responded: make(chan struct{})}
	w.mu.Unlock()
	a.Batch = proposer.Batch{Part: b.part, Proposed: time.Now(), OutcomeTimeout: time.Second, Owner: a}
	n.Group(1).ProposeBatch(loadTP, &a.Batch, w)
	return a
}

// withdraw drops an attempt if it is still queued.
func (w *simWorld) withdraw(a *simAttempt) {
	if a.node.Group(1).Withdraw(&a.Batch) {
		w.response(a, nil, errSimWithdrawn)
	}
}

var errSimWithdrawn = errors.New("withdrawn")

// Failed implements proposer.Sink.
func (w *simWorld) Failed(b *proposer.Batch, err error) { w.response(b.Owner.(*simAttempt), nil, err) }

// Committed implements proposer.Sink. The partition's next batches wait some milliseconds for the broker.
func (w *simWorld) Committed(batches []*proposer.Batch, r *fsm.Result, stored func()) {
	for _, b := range batches {
		w.response(b.Owner.(*simAttempt), r, nil)
	}
	pause := int(r.At.Index % 4)
	w.background.Go(func() {
		_ = simPause(context.Background(), pause)
		stored()
	})
}

func (w *simWorld) response(a *simAttempt, r *fsm.Result, err error) {
	if err := w.judge(a, r, err); err != nil {
		w.faultf("node %d, records %d: %v", a.node.cfg.NodeID, a.of.numbers, err)
	}
	close(a.responded)
}

// await waits for responses. There is no deadline that would hide a batch which waits for ever.
func (w *simWorld) await(attempts ...*simAttempt) {
	for _, a := range attempts {
		select {
		case <-a.responded:
		case <-time.After(simPatience):
			w.faultf("node %d never answers records %d", a.node.cfg.NodeID, a.of.numbers)
		}
	}
}

// judge notes a response, and returns an error if the batch cannot have had it.
func (w *simWorld) judge(a *simAttempt, command *fsm.Result, err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	b, r := a.of, a.Result
	dropped := errors.Is(err, proposer.ErrNotLeader) || errors.Is(err, proposer.ErrStopped) || errors.Is(err, errSimWithdrawn)
	if dropped {
		b.attempts--
	}
	for _, number := range b.numbers {
		w.never[number] = b.attempts == 0 || b.gap
	}
	count := func(n *int) {
		if command.Kind == fsm.KindAppendMerged {
			*n++
		}
	}
	switch {
	case errors.Is(err, errSimWithdrawn):
		w.counts.Withdrawn++
		return nil
	case dropped:
		return nil
	case err != nil:
		w.counts.Unknown++
		b.unknown = true
		return nil
	case b.gap && r.Verdict == fsm.Rejected && r.Code == kerr.OutOfOrderSequenceNumber.Code:
		count(&w.counts.Gaps)
		return nil
	case !b.gap && r.Verdict == fsm.Appended && !b.appended && !a.wasAcked:
		b.appended = true
		count(&w.counts.Merged)
		return w.acknowledge(b, r.BaseOffset)
	case !b.gap && r.Verdict == fsm.Duplicate && b.idempotent && b.attempts > 1:
		count(&w.counts.Repeats)
		if b.unknown && !b.acked {
			w.counts.Recognised++
		}
		return w.acknowledge(b, r.BaseOffset)
	}
	return fmt.Errorf("%+v %q after %d attempts", r, command.Message, b.attempts)
}

// acknowledge notes a batch's offsets; compare looks for them on the brokers. Called with w.mu held.
func (w *simWorld) acknowledge(b *simBatch, base int64) error {
	b.acked = true
	for i, number := range b.numbers {
		offset := base + int64(i)
		if old, taken := w.acked[offset]; taken && old != number {
			return fmt.Errorf("offset %d was acknowledged for record %d before", offset, old)
		}
		w.acked[offset] = number
	}
	return nil
}

func (w *simWorld) isAcked(b *simBatch) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return b.acked
}

// simCrowd is several producers that send at the same moment, so that their batches are merged.
type simCrowd struct {
	w         *simWorld
	rnd       *rand.Rand
	number    uint64 // of the last record
	producers [3]simProducer
	open      [3]*simBatch // the newest batch of each
}

// newCrowd returns a crowd with producers and record numbers of its own.
func (w *simWorld) newCrowd(id uint64) *simCrowd {
	c := &simCrowd{w: w, rnd: rand.New(rand.NewPCG(w.plan.Seed, id)), number: id << 48}
	for i := range c.producers {
		c.producers[i].id = fsm.ClientProducerBase + int64(id)<<8 + int64(i)
	}
	return c
}

// unheard has a leader propose a burst that reaches its followers, whose responses do not reach it.
// The producers then turn to the next leader.
func (w *simWorld) unheard(ctx context.Context, e simEvent) {
	old, c := w.leader(), w.newCrowd(uint64(e.At.Milliseconds()))
	if old == nil {
		return
	}
	for _, m := range w.machines {
		w.net.Cut(m.id, old.cfg.NodeID, 1)
		defer w.net.Cut(m.id, old.cfg.NodeID, -1)
	}
	ctx, cancel := context.WithTimeout(ctx, e.For)
	defer cancel()
	c.burst(old)
	c.run(ctx)
}

// run sends bursts to the leader.
func (c *simCrowd) run(ctx context.Context) {
	w := c.w
	for ; ctx.Err() == nil; _ = simPause(ctx, 20+w.plan.Pause) {
		if n := w.leader(); n != nil {
			c.burst(n)
		}
	}
}

func (c *simCrowd) batch(by simProducer, snappy bool) *simBatch {
	numbers := make([]uint64, 1+c.rnd.IntN(2))
	for i := range numbers {
		c.number++
		numbers[i] = c.number
	}
	return newSimBatch(by, snappy, numbers...)
}

// burst sends each producer's next batch, or the last one again if that is not acknowledged. Among
// them are a repeat of an old batch, one of a new batch, a gap, and batches without a producer.
// Two are withdrawn: one at once, and one when it may be on its way.
func (c *simCrowd) burst(n *Node) {
	snappy := c.rnd.IntN(4) == 0
	all := []*simBatch{c.batch(simPlain, snappy), c.batch(simPlain, snappy)}
	if old := c.open[c.rnd.IntN(len(c.open))]; old != nil {
		all = append(all, old)
	}
	for i, b := range c.open {
		if b == nil || c.w.isAcked(b) {
			c.open[i] = c.batch(c.producers[i], snappy)
			c.producers[i].sequence += int32(len(c.open[i].numbers))
		}
	}
	gap := c.batch(simProducer{c.producers[c.rnd.IntN(len(c.open))].id, 1 << 30}, snappy)
	gap.gap = true
	all = slices.Concat(all, c.open[:], []*simBatch{gap, c.open[c.rnd.IntN(len(c.open))]})
	c.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })

	var attempts []*simAttempt
	for _, b := range all {
		attempts = append(attempts, c.w.propose(n, b))
		if c.rnd.IntN(8) == 0 { // the proposer takes what has come so far
			<-time.After(time.Microsecond)
		}
	}
	c.w.withdraw(attempts[len(all)-1-c.rnd.IntN(3)])
	<-time.After(time.Duration(c.rnd.IntN(3000)) * time.Microsecond)
	c.w.withdraw(attempts[c.rnd.IntN(len(all))])
	c.w.await(attempts...)
}

// checkCounts fails a round that has not shown what it is for.
func (w *simWorld) checkCounts() {
	w.mu.Lock()
	c := w.counts
	w.mu.Unlock()
	if min(c.Merged, c.Repeats, c.Gaps, c.Withdrawn) == 0 {
		w.faultf("the round lacks merged batches, or repeats, gaps or withdrawals among their parts: %+v", c)
	}
	if c.Committed+c.Aborted == 0 {
		w.faultf("the round lacks transactions: %+v", c)
	}
}

// Merged entries are under way whenever the leader stops hearing its followers. Their producers do not
// learn the outcome, and send their parts to the next leader.
func TestMergedEntriesLoseTheirLeader(t *testing.T) {
	t.Parallel()
	plan := &simPlan{Seed: 1, Nodes: 3, Store: StoreWAL, Pause: 150}
	for at := time.Second; at < simRoundTime; at += 3 * time.Second {
		plan.Events = append(plan.Events, simEvent{At: at, Kind: simUnheard, Node: 1, For: 2500 * time.Millisecond})
	}
	faults, counts := simulate(t, plan)
	if len(faults) > 0 || counts.Recognised == 0 {
		t.Errorf("%+v\n%s", counts, strings.Join(faults, "\n"))
	}
}
