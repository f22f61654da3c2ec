package saved

import (
	"errors"
	"fmt"
	"os"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// collectBytes is how much a Collector keeps in memory, of all partitions.
const collectBytes = 16 << 20

// Collector saves the batches of lost ranges that a Raft log still has. An operator has requested this, so only the free disk
// space limits it. Only one goroutine may use a Collector.
type Collector struct {
	store      *Store
	partitions map[fsm.TP]*collected
	pending    int // bytes
}

type collected struct {
	entry   Entry
	earlier []Entry
	open    map[int64]int64 // by producer, the records of a transaction that has not ended
	pending []byte
	draft   *draft
}

// Collect returns a Collector. The caller closes it.
func (s *Store) Collect() *Collector {
	return &Collector{store: s, partitions: make(map[fsm.TP]*collected)}
}

// Expect announces the batches of a loss.
func (c *Collector) Expect(topic string, l fsm.Loss) {
	p := c.begin(l.TP, Entry{Topic: topic, Partition: l.TP.Partition, Loss: &l})
	p.earlier = c.store.where(func(e Entry) bool { return e.Loss != nil && e.Loss.TP == l.TP })
}

func (c *Collector) begin(tp fsm.TP, e Entry) *collected {
	c.partitions[tp] = &collected{entry: e, open: make(map[int64]int64)}
	return c.partitions[tp]
}

// Add takes a partition's next batch. It drops a marker whose transaction has no collected records.
func (c *Collector) Add(tp fsm.TP, raw []byte) error {
	p := c.partitions[tp]
	b, _, err := kafkawire.ParseBatch(raw)
	if p == nil || err != nil || !b.ChecksumOK() || b.Count() < 0 {
		return fmt.Errorf("a batch of partition %s is damaged, or was not asked for", tp)
	}

	switch producer := b.ProducerID(); {
	case !b.IsControl():
		p.entry.Records += int64(b.Count())
		if b.IsTransactional() {
			p.open[producer] += int64(b.Count())
		}
	case p.open[producer] == 0:
		return nil
	default:
		if partlog.Of(b).Outcome == partlog.Abort {
			p.entry.Records -= p.open[producer]
		}
		delete(p.open, producer)
	}

	p.pending = append(p.pending, b...)
	c.pending += len(b)
	if c.pending < collectBytes {
		return nil
	}
	return c.flush()
}

func (c *Collector) flush() (err error) {
	if c.pending == 0 {
		return nil
	}

	if c.store.cfg.Room() < int64(c.pending) {
		return errors.New("data_dir has no room for the saved records: free space on its disk")
	}

	for _, p := range c.partitions {
		if len(p.pending) == 0 {
			continue
		}
		if p.draft == nil {
			if p.draft, err = c.store.newDraft(); err != nil {
				return err
			}
		}
		if err := p.draft.append(p.pending); err != nil {
			return err
		}
		p.pending = nil
	}
	c.pending = 0
	return nil
}

// Commit puts a partition's batches into the store, unless they have no records. The result has the partition and the count.
func (c *Collector) Commit(tp fsm.TP) (Entry, error) {
	p := c.partitions[tp]
	if p.entry.Records == 0 {
		return p.entry, nil
	}
	if err := c.flush(); err != nil {
		return Entry{}, err
	}
	return p.entry, c.store.add(p.draft, p.entry, p.earlier)
}

// Close deletes what was not committed.
func (c *Collector) Close() {
	for _, p := range c.partitions {
		if p.draft != nil {
			_ = os.RemoveAll(p.draft.dir) // on failure, the next start removes it
		}
	}
}
