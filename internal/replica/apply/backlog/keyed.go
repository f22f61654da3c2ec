package backlog

import (
	"errors"
	"fmt"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// Keyed splits a batch, with fillers in place of records without a key. It returns nil if all records have a key.
func (it *Item) Keyed(topic uint64) ([]Item, error) {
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
	it      *Item
	topic   uint64
	codec   int8
	parts   []Item
	from    int32              // offset of the run in the batch
	count   int32              // records of the run
	records []kafkawire.Record // of a run with keys
	dropped bool               // a record had no key
	err     error
}

func (p *keyedParts) add(r kafkawire.Record) error {
	if hasKey := r.Key != nil; p.count > 0 && hasKey != (len(p.records) > 0) || p.count == kafkawire.MaxFillerCount && !hasKey {
		if err := p.close(); err != nil {
			return err
		}
	}
	p.count++
	if r.Key != nil {
		p.records = append(p.records, r)
	} else {
		p.dropped = true
	}
	return nil
}

// close turns the current run of records into a batch.
func (p *keyedParts) close() error {
	if p.count == 0 {
		return nil
	}
	offset := p.it.Base + int64(p.from)
	var part partlog.Item
	var err error
	if len(p.records) > 0 {
		part, err = p.it.RecordsAt(p.topic, offset, p.codec, p.records)
	} else {
		part, err = p.it.FillerAt(p.topic, offset, p.count)
	}
	if err != nil {
		return err
	}
	p.parts = append(p.parts, p.it.Part(part))
	p.from += p.count
	p.count = 0
	p.records = nil
	return nil
}
