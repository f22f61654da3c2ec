package saved

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// Saved records are produced as an idempotent client would, one batch at a time. Each batch is noted on disk before it
// is sent. A command that was interrupted sends that batch again, and the partition recognises the duplicate.

// produceBytes is about the size of a batch, before compression.
const produceBytes = 512 << 10

// Cluster is the destination to which saved records are produced.
type Cluster interface {
	ProducerID(ctx context.Context) (int64, error)
	// Partitions returns an error if there is no such topic.
	Partitions(ctx context.Context, topic string) (int32, error)
	// Produce returns when the batch is acknowledged. An error that wraps a *kerr.Error means that the partition
	// refuses the batch. After any other, the batch may have been written.
	Produce(ctx context.Context, topic string, partition int32, batch []byte) error
}

// Attempt is a batch of the next Count records.
type Attempt struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Producer  int64  `json:"producer"`
	Sequence  int32  `json:"sequence"`
	Count     int    `json:"count"`
}

// Result is what a command did with the saved records of a topic.
type Result struct {
	Records int64 `json:"records"`
	// Uncommitted records belong to transactions that never ended. They are not produced, and stay saved.
	Uncommitted int64 `json:"uncommitted,omitempty"`
}

// RefuseCompacted returns the error for a destination topic that is or was compacted. Consumers that build a table from a topic
// still use each key's last record after compaction is turned off.
func RefuseCompacted(topic string) error {
	return fmt.Errorf("nothing is produced: topic %s is or was compacted, so the saved records would replace newer values of their keys, "+
		"and bring deleted keys back; name a topic without compaction with --to, and copy what you want from there; "+
		"if the saved values are the right ones, add --overwrite", topic)
}

// Produce appends the saved records of a topic to the topic named to, and deletes the files that are done.
func (s *Store) Produce(ctx context.Context, c Cluster, topic, to string) (r Result, err error) {
	r.Records, err = s.forEachEntry(topic, func(e Entry) (int64, error) {
		p := &producer{store: s, cluster: c, entry: e, maxBytes: produceBytes}
		err := p.run(ctx, to)
		r.Uncommitted += e.Records - p.entry.Produced
		return p.entry.Produced - e.Produced, err
	})
	if r.Records > 0 {
		s.cfg.Logger.Info("produced saved records", "topic", topic, "to", to, "records", r.Records)
	}
	if err != nil && r.Records > 0 {
		err = fmt.Errorf("%d records were produced, and the same command continues after them: %w", r.Records, err)
	}
	return r, err
}

// producer produces one entry.
type producer struct {
	store   *Store
	cluster Cluster
	entry   Entry

	next     Attempt // without Sequence and Count
	sent     int64   // records, under that producer id
	maxBytes int     // falls if the topic refuses a batch as too large
	codec    int8

	queue  []kafkawire.Record
	queued int // bytes
}

func (p *producer) run(ctx context.Context, to string) error {
	partitions, err := p.cluster.Partitions(ctx, to)
	if err != nil {
		return err
	}
	if to == p.entry.Topic && p.entry.Partition >= partitions {
		return fmt.Errorf("the topic has only %d partitions: add partitions, or name another topic with --to", partitions)
	}

	if a := p.entry.InDoubt; a != nil && a.Topic != to { // whether or not the other topic has that batch, this one needs it
		p.entry.InDoubt = nil
	}

	p.next = Attempt{Topic: to, Partition: p.entry.Partition % partitions}
	if p.next.Producer, err = p.cluster.ProducerID(ctx); err != nil {
		return err
	}
	if err := p.sendFile(ctx); err != nil {
		return err
	}

	if p.entry.Produced < p.entry.Records {
		return p.store.update(p.entry)
	}
	return p.store.remove(p.entry.ID)
}

func (p *producer) sendFile(ctx context.Context) error {
	skip := p.entry.Produced
	err := p.store.readFile(p.entry, eachCommitted, func(b kafkawire.Batch) (failed error) {
		if b.Codec() != 0 { // records may fit the topic's limit only when compressed
			p.codec = b.Codec()
		}
		malformed := kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
			if skip > 0 {
				skip--
				return true
			}
			r.LogAppendTime = false // only a leader may set this flag
			p.queue = append(p.queue, r)
			p.queued += len(r.Payload)
			failed = p.drain(ctx, produceBytes)
			return failed == nil
		})
		return errors.Join(failed, malformed)
	})
	if err != nil {
		return err
	}
	return p.drain(ctx, 0)
}

// drain sends batches until the queue has at most keep bytes.
func (p *producer) drain(ctx context.Context, keep int) error {
	for p.queued > keep {
		if err := p.sendBatch(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *producer) sendBatch(ctx context.Context) error {
	a := p.entry.InDoubt
	repeated := a != nil
	if !repeated {
		a = p.nextAttempt()
		p.entry.InDoubt = a
		if err := p.store.update(p.entry); err != nil {
			return err
		}
	}

	records := p.queue[:min(a.Count, len(p.queue))]
	batch, err := kafkawire.AppendBatch(nil, p.codec, records, a.Producer, 0, a.Sequence)
	if err != nil {
		return err
	}
	if err := p.cluster.Produce(ctx, a.Topic, a.Partition, batch); err != nil {
		return p.failed(a, repeated, err)
	}

	for _, r := range records {
		p.queued -= len(r.Payload)
	}
	p.queue = p.queue[len(records):]
	p.entry.Produced += int64(len(records))
	p.entry.InDoubt = nil
	if !repeated {
		p.sent += int64(len(records))
	}
	return nil
}

func (p *producer) nextAttempt() *Attempt {
	a := p.next
	bytes := 0
	a.Sequence = int32(p.sent & math.MaxInt32)
	for _, r := range p.queue {
		bytes += len(r.Payload)
		if a.Count > 0 && bytes > p.maxBytes {
			break
		}
		a.Count++
	}
	return &a
}

// failed handles an error of Produce. It returns nil if the caller should retry with a smaller batch.
func (p *producer) failed(a *Attempt, repeated bool, err error) error {
	refusal, refused := errors.AsType[*kerr.Error](err)
	if !refused {
		return fmt.Errorf("%w; run the command again when lockstep status is healthy", err)
	}

	p.entry.InDoubt = nil
	if a.Count > 1 && (refusal.Code == kerr.MessageTooLarge.Code || refusal.Code == kerr.RecordListTooLarge.Code) {
		p.maxBytes /= 2
		return nil
	}

	next := "change the topic's configuration, or name another topic with --to"
	if repeated {
		next = fmt.Sprintf("an interrupted command may have written these %d records, and the next one writes them again", a.Count)
	}
	return errors.Join(fmt.Errorf("topic %s refuses a batch: %w; %s", a.Topic, err, next), p.store.update(p.entry))
}
