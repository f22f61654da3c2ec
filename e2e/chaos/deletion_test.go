//go:build e2e

package chaos

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// agingTopic is a topic of one partition from which records leave.
type agingTopic struct {
	name        string
	first, last check.Settings // last: when the faults are over; none: the first stay
	valueBytes  int
	keys        func(step int) (key string, tombstone bool) // nil: records have none
	single      bool                                        // no record is sent between two others
}

// deletion is the load on such topics: producers that send each record once, operators who
// change settings and delete records, and a reader of each node's copy.
type deletion struct {
	l      *load
	topics []*agingTopic

	working, reading         context.Context
	stopWorking, stopReading context.CancelFunc
	workers, readers         sync.WaitGroup
	requests                 sync.WaitGroup // changes of settings without a response yet
	changes                  atomic.Int64
	records                  atomic.Int64
	ends                     map[string]*atomic.Int64 // by topic: the offset after the last acknowledged record
}

// newDeletion creates the topics, and starts the readers.
func newDeletion(l *load, topics ...*agingTopic) *deletion {
	l.t.Helper()
	d := &deletion{l: l, topics: topics, ends: map[string]*atomic.Int64{}}
	d.reading, d.stopReading = context.WithCancel(context.Background())
	d.working, d.stopWorking = context.WithCancel(d.reading)
	l.t.Cleanup(func() {
		d.stopReading()
		d.workers.Wait()
		d.requests.Wait()
		d.readers.Wait()
	})
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 30_000
	for _, topic := range topics {
		d.ends[topic.name] = new(atomic.Int64)
		// Only a closed segment is compacted.
		settings := []string{"segment.ms", "1000"}
		for name, value := range topic.first.Configs() {
			settings = append(settings, name, value)
		}
		created := harness.NewTopic(topic.name, 1, settings...)
		created.ReplicationFactor = 3
		req.Topics = append(req.Topics, created)
		l.log.Add(check.Event{Kind: check.Alter, Topic: topic.name, Settings: &topic.first})
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), 40*time.Second)
	defer cancel()
	resp, err := harness.RawCall[*kmsg.CreateTopicsResponse](ctx, l.c.Nodes[0].KafkaAddr(), req)
	if err != nil {
		l.t.Fatal(err)
	}
	for i, topic := range resp.Topics {
		if topic.ErrorCode != 0 {
			l.t.Fatalf("create topic %s: %s", topic.Topic, harness.TopicError(resp.Topics[i:i+1]))
		}
		l.log.Add(check.Event{Kind: check.Altered, Topic: topic.Topic})
	}
	for _, n := range l.c.Serving() {
		d.readers.Go(func() { d.keepReading(n) })
	}
	return d
}

// produce starts a producer of one record at every tick. It takes the next key when a record
// is acknowledged.
func (d *deletion) produce(topic *agingTopic, tick time.Duration) {
	d.workers.Go(func() {
		leader := &harness.KeptConn{}
		defer leader.Close()
		for step := 0; harness.Pause(d.working, tick); {
			if !d.l.findLeader(loadTopic{topic.name, 1}, 0, leader) {
				continue
			}
			key, tombstone := "", false
			if topic.keys != nil {
				key, tombstone = topic.keys(step)
			}
			// The embedded broker moves its log start if compaction removes the first record.
			if key != "" && step == 0 {
				key, tombstone = fmt.Sprint("first-", d.records.Load()), false
			}
			if d.write(topic, leader, step, check.Event{Key: key, Tombstone: tombstone}) {
				step++
			}
		}
	})
}

// write sends one record, and reports whether it was acknowledged. Some go between two others,
// to be merged: then a log may start, and compaction may leave a gap, inside a batch.
func (d *deletion) write(topic *agingTopic, to *harness.KeptConn, step int, record check.Event) bool {
	rows := []check.Event{record}
	if step%7 == 2 && !topic.single {
		rows = []check.Event{{}, record, {}}
	}
	own := len(rows) / 2
	var batches [][]byte
	for i := range rows {
		e := &rows[i]
		e.Kind, e.Topic, e.Producer, e.Seq = check.Send, topic.name, "aging", int(d.records.Add(1))
		if i != own && record.Key != "" {
			e.Key = fmt.Sprint("beside-", e.Seq)
		}
		payload := check.Payload(e.Producer, e.Seq, topic.name, 0, topic.valueBytes)
		e.Bytes = len(keyedBatch(e.Key, payload, e.Tombstone))
		d.l.log.Add(*e)
		batches = append(batches, keyedBatch(e.Key, payload, e.Tombstone)) // its timestamp must follow the row
	}
	for i, got := range d.l.burst(to, harness.TopicPartition{Topic: topic.name}, time.Second, batches) {
		e := &rows[i]
		if e.Kind, e.Offset, e.Text = got.Kind, got.Offset, got.Text; e.Kind == check.OK {
			d.ends[topic.name].Store(e.Offset + 1)
		} else {
			to.Close()
		}
		d.l.log.Add(*e)
	}
	return rows[own].Kind == check.OK
}

// keyedBatch is a batch of one record with the present time. A tombstone has its payload in
// a header.
func keyedBatch(key, payload string, tombstone bool) []byte {
	r := kmsg.Record{Value: []byte(payload)}
	if tombstone {
		r = kmsg.Record{Headers: []kmsg.Header{{Key: "payload", Value: []byte(payload)}}}
	}
	if key != "" {
		r.Key = []byte(key)
	}
	body := r.AppendTo(nil)[1:] // without its length
	return harness.FixedBatch("").Fixed(func(b *kmsg.RecordBatch) {
		b.FirstTimestamp = time.Now().UnixMilli()
		b.MaxTimestamp = b.FirstTimestamp
		b.Records = append(binary.AppendVarint(nil, int64(len(body))), body...)
	})
}

// shortLives gives each key two values and, some seconds later, a tombstone. One in eight stays.
func shortLives(step int) (key string, tombstone bool) {
	n := step/3 - []int{0, 3, 8}[step%3]
	if tombstone = step%3 == 2; n < 0 || tombstone && n%8 == 0 {
		return "often", false
	}
	return fmt.Sprint("key-", n), tombstone
}

// pendingKeys are some keys that are written first, and deleted when they are released.
type pendingKeys struct {
	written, released, deleted atomic.Bool
	from                       int // the step of the first tombstone
}

// keys is shortLives around them.
func (h *pendingKeys) keys(step int) (key string, tombstone bool) {
	const count = 3
	if step <= count {
		return fmt.Sprint("held-", step), false
	}
	h.written.Store(true)
	if h.from == 0 && h.released.Load() {
		h.from = step
	}
	if step < h.from+count {
		return fmt.Sprint("held-", 1+step-h.from), true
	}
	h.deleted.Store(h.from > 0)
	return shortLives(step)
}

func uniqueKeys(step int) (key string, tombstone bool) { return fmt.Sprint("key-", step), false }

// starts returns the log start that is known, and the one that is due.
func (d *deletion) starts(topic *agingTopic) (start, due int64) {
	d.l.log.Consult(func(c *check.Checker) { start, due = c.Starts(topic.name, 0) })
	return start, due
}

// missed counts the cleaned tombstones that a node's backup lacks.
func (d *deletion) missed(n *harness.Node) (keys int) {
	d.l.log.Consult(func(c *check.Checker) { keys = c.Missed(n.ID) })
	return keys
}

// compacted reports whether a line of a node's log is about a topic that may be compacted.
func (d *deletion) compacted(line string) bool {
	return names(line, keysTopic.name) || slices.ContainsFunc(d.topics, func(t *agingTopic) bool { return t.first.Compact && names(line, t.name) })
}

// finish gives the topics their last settings, waits until what must expire has, and reads
// each copy through its node and, if direct, from its broker. Each wait has the limit within.
func (d *deletion) finish(ctx context.Context, within time.Duration, direct bool) {
	d.stopWorking()
	d.workers.Wait()
	// A change that is still on its way could overtake the last one. It ends when reading does.
	late := time.AfterFunc(within, d.stopReading)
	d.requests.Wait()
	late.Stop()
	var all sync.WaitGroup
	for _, topic := range d.topics {
		all.Go(func() { d.expire(ctx, topic, within, direct) })
	}
	all.Wait()
	d.stopReading()
	d.readers.Wait()
	for _, n := range d.l.c.Serving() {
		all.Go(func() { d.readLast(ctx, n, within, direct) })
	}
	all.Wait()
}

func (d *deletion) expire(ctx context.Context, topic *agingTopic, within time.Duration, direct bool) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	// What is missing early must be seen before the last settings allow it.
	for _, n := range d.l.c.Serving() {
		for _, r := range d.readersOf(n, "before", direct) {
			_ = harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error { return r.scan(ctx, topic) })
			r.conn.Close()
		}
	}
	if topic.last != (check.Settings{}) && !d.insist(ctx, topic, topic.last) {
		d.l.fatal("the settings of %s cannot be changed after the last fault", topic.name)
		return
	}
	harness.Pause(ctx, cmp.Or(topic.last, topic.first).Age)
	d.l.log.Add(check.Event{Kind: check.Due, Topic: topic.name})
	_ = harness.WaitUntil(ctx, 100*time.Millisecond, func(context.Context) error { // else a finding of the checker
		if start, due := d.starts(topic); start < due {
			return fmt.Errorf("it starts at %d", start)
		}
		return nil
	})
}
