package apply

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// A broker rejects records without a key in a compacted topic. The committed log may have such records: from before the topic
// was compacted, or from a node that did not know the new setting yet. Kafka's cleaner would remove them, so the broker gets
// fillers in their place: batches that only take up the offsets, and that clients never see. When the topic is no longer
// compacted, such records stay. The parts of a transactional batch stay in its transaction, fillers too: its records may be
// aborted, and its sequence numbers must continue.

// keylessCheckCount is how many more batches are checked after the last one that had such records.
const keylessCheckCount = 1000

// replaceKeyless replaces the first pending batch if the broker refuses it for records without a key. If the topic is no longer
// compacted, the batch is retried unchanged until the broker has the new config. It reports false if the refusal has another
// reason.
func (p *pipe) replaceKeyless(ref *appendError, conn *connection) bool {
	if ref.code != kerr.InvalidRecord.Code || !p.l.compacted.Load() {
		return false
	}
	compacts, since := p.l.a.topics.CompactsNow(p.l.tp.Topic)
	if !compacts {
		return since.IsZero() || since.After(conn.moment.At)
	}
	p.keylessChecks = keylessCheckCount
	return p.dropKeyless(0)
}

// dropKeyless replaces the pending batch at i if it has records without a key, and reports
// whether it did. It searches only after the broker refused such a batch.
func (p *pipe) dropKeyless(i int) bool {
	if p.keylessChecks == 0 || p.pending[i].Kind == partlog.Marker {
		return false
	}
	if compacts, _ := p.l.a.topics.CompactsNow(p.l.tp.Topic); !compacts {
		p.keylessChecks = 0
		return false
	}
	it := &p.pending[i]
	parts, err := keyed(it, p.l.tp.Topic)
	if err != nil || len(parts) == 0 { // an unparsable batch is left for the broker to reject
		p.keylessChecks--
		return false
	}
	p.keylessChecks = keylessCheckCount
	freed := it.Load()
	for k := range parts {
		n := parts[k].Load()
		freed.Bytes, freed.Batches = freed.Bytes-n.Bytes, freed.Batches-n.Batches
	}
	p.pending = slices.Concat(p.pending[:i], parts, p.pending[i+1:])
	p.l.mu.Lock()
	defer p.l.mu.Unlock()
	p.l.queue.Release(freed)
	return true
}

// keyed splits a batch, with fillers in place of records without a key. It returns nil if all records have a key.
func keyed(it *backlog.Item, topic uint64) ([]backlog.Item, error) {
	b, _, err := kafkawire.ParseBatch(it.WireBytes(topic))
	if err != nil {
		return nil, fmt.Errorf("read the batch at offset %d: %w", it.Base, err)
	}
	c := keyedParts{it: it, topic: topic, codec: b.Codec()}
	err = kafkawire.VisitRecords(b, partlog.MaxRecordBytes, func(r kafkawire.Record) bool {
		c.err = c.add(r)
		return c.err == nil
	})
	if err = errors.Join(err, c.err); err == nil {
		err = c.close()
	}
	if err != nil || !c.dropped {
		return nil, err
	}
	return c.parts, nil
}

// keyedParts splits a batch into runs of records with a key and runs without.
type keyedParts struct {
	it      *backlog.Item
	topic   uint64
	codec   int8
	parts   []backlog.Item
	from    int32              // offset of the run in the batch
	count   int32              // records of the run
	records []kafkawire.Record // of a run with keys
	dropped bool               // a record had no key
	err     error
}

func (c *keyedParts) add(r kafkawire.Record) error {
	if hasKey := r.Key != nil; c.count > 0 && hasKey != (len(c.records) > 0) || c.count == kafkawire.MaxFillerCount && !hasKey {
		if err := c.close(); err != nil {
			return err
		}
	}
	c.count++
	if r.Key != nil {
		c.records = append(c.records, r)
	} else {
		c.dropped = true
	}
	return nil
}

// close turns the current run of records into a batch.
func (c *keyedParts) close() error {
	if c.count == 0 {
		return nil
	}
	offset := c.it.Base + int64(c.from)
	var part partlog.Item
	var err error
	if len(c.records) > 0 {
		part, err = c.it.RecordsAt(c.topic, offset, c.codec, c.records)
	} else {
		part, err = c.it.FillerAt(c.topic, offset, c.count)
	}
	if err != nil {
		return err
	}
	c.parts = append(c.parts, c.it.Part(part))
	c.from, c.count, c.records = c.from+c.count, 0, nil
	return nil
}
