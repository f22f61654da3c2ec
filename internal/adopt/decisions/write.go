package decisions

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/stall"
)

// batchBytes bounds a record batch, which must fit into a segment of the table. It holds the offsets of about 40,000 partitions.
const batchBytes = 8 << 20

// brokerCopy is the table that the broker is to have, and what it has.
type brokerCopy struct {
	Table
	// rows is the broker's content during the run that began at since. It is nil if that is unknown.
	rows  map[string][]byte
	since time.Time

	// What the next write compares with rows.
	dueProducers map[int64]bool
	dueOffsets   map[offsetKey]bool // true: a new decision depends on it
	invalid      map[string]bool    // the keys of damaged and outdated rows
}

func newBrokerCopy() brokerCopy {
	return brokerCopy{Table: newTable(), dueProducers: make(map[int64]bool), dueOffsets: make(map[offsetKey]bool)}
}

// write serves all callers that have arrived since the last write began.
func (w *Writer) write(_ context.Context, refresh []bool) (struct{}, error) {
	ctx, cancel := stall.WithTimeout(w.ctx, writeWithin)
	defer cancel()
	w.mu.Lock()
	defer w.mu.Unlock()

	err := w.load(ctx)
	if err == nil {
		err = w.writeChanges(ctx, slices.Contains(refresh, true))
	}
	if err != nil { // the outcome is unknown
		w.copy.rows = nil
		w.inbox.noteUnknownContent()
	}
	w.noteFailure(err)
	return struct{}{}, err
}

// load reads the table once in each run of the broker, which may come back with less. It waits for the catalog, because a node that
// replays its Raft log would move offsets back.
func (w *Writer) load(ctx context.Context) error {
	c := &w.copy
	since, up := w.node.BrokerUp()
	if !up {
		return errBrokerDown
	}
	if c.rows != nil && c.since.Equal(since) {
		return nil
	}

	w.inbox.noteUnknownContent()
	if err := w.node.CatalogCurrent(ctx); err != nil {
		return fmt.Errorf("%w: %w", errNoCatalog, err)
	}
	rows, err := w.admin.ReadTable(ctx, Topic)
	if err != nil {
		return err
	}
	c.since = since
	c.mergeRows(rows)
	return nil
}

// mergeRows adds what the broker has to the table, and makes everything due.
func (c *brokerCopy) mergeRows(rows map[string][]byte) {
	isOutdated := outdatedIn(rows)
	maps.DeleteFunc(rows, func(key string, _ []byte) bool { return !strings.HasPrefix(key, keyPrefix) })
	c.rows = rows
	c.invalid = make(map[string]bool)
	found := newTable()
	for key, value := range rows {
		if isOutdated(key) || found.decodeRow(key, value) != nil {
			c.invalid[key] = true
		}
	}

	c.clock = found.clock
	for id, p := range found.producers {
		c.mergeProducer(id, p)
	}
	for id := range c.producers {
		c.dueProducers[id] = true
	}
	maps.Copy(found.offsets, c.offsets)
	c.offsets = found.offsets
	for key := range c.offsets {
		c.makeDue(key)
	}
}

func (c *brokerCopy) mergeProducer(id int64, p *producer) {
	if c.producers[id] == nil {
		c.producers[id] = new(producer)
	}
	c.producers[id].merge(p)
	c.dueProducers[id] = true
}

func (c *brokerCopy) makeDue(key offsetKey) {
	if _, isDue := c.dueOffsets[key]; !isDue {
		c.dueOffsets[key] = false
	}
}

func (w *Writer) writeChanges(ctx context.Context, refresh bool) error {
	c := &w.copy
	if refresh {
		w.findChangedOffsets()
	}
	now := w.takeNews()

	producers := make(map[int64]*producer)
	for id := range c.dueProducers {
		producers[id] = c.producers[id]
		if p := c.producers[id]; p != nil {
			w.forgetWrittenMarkers(p)
		}
	}
	if rows := c.changedRows(); len(rows) > 0 {
		if err := w.writeRows(ctx, append(rows, broker.Row{Key: clockKey, Value: encode(&now)})); err != nil {
			return err
		}
	}

	c.clock = now
	c.invalid = nil
	c.dueProducers = make(map[int64]bool)
	c.dueOffsets = make(map[offsetKey]bool)
	w.inbox.noteStored(producers, c.since)
	return nil
}

// takeNews moves the new decisions into the table, and reads the due offsets from the same state of the catalog.
func (w *Writer) takeNews() (now clock) {
	c := &w.copy
	var n news
	topicIDs := make(map[offsetKey]uint64)
	w.node.ReadCatalog(func(g *fsm.Group) {
		now = clock{g.Catalog.TopicSeed, g.ClockMs}
		var mayHaveMissed bool
		n, mayHaveMissed = w.inbox.take(g.Catalog)
		if mayHaveMissed {
			c.addOffsetsSinceClock(g)
		}
		for key := range n.offsets {
			c.offsets[key] = new(offset)
			c.dueOffsets[key] = true
		}
		for key := range c.dueOffsets {
			if id, isOurs := c.followCatalog(g.Catalog, key); isOurs {
				topicIDs[key] = id
			}
		}
	})

	for key, id := range topicIDs {
		c.offsets[key].UUID = w.uuidOf(id)
	}
	for id, p := range n.producers {
		p.Cluster = now.Cluster
		c.mergeProducer(id, p)
	}
	for key, m := range n.markers {
		c.producers[key.producer].noteEnd(key.tp, m)
	}
	return now
}

// addOffsetsSinceClock adds every offset that an unseen transaction may have committed. The catalog does not say which commits were
// part of a transaction.
func (c *brokerCopy) addOffsetsSinceClock(g *fsm.Group) {
	if ids, _ := g.Catalog.Transactions.Count(); ids == 0 {
		return
	}
	var since int64
	if c.clock.Cluster == g.Catalog.TopicSeed && c.clock.Ms <= g.ClockMs {
		since = c.clock.Ms
	}

	for name, group := range g.Catalog.Consumers.Groups {
		for tp, o := range group.Offsets {
			if o.CommitMs >= since && g.Catalog.HasPartition(tp) {
				key := offsetKey{name, g.Catalog.TopicName(tp.Topic), tp.Partition}
				c.offsets[key] = new(offset)
				c.makeDue(key)
			}
		}
	}
}

// followCatalog gives a stored offset the catalog's value. It returns false if no such offset is left. The offsets in a topic of an
// earlier cluster stay unchanged until this cluster adopts it.
func (c *brokerCopy) followCatalog(catalog *fsm.Catalog, key offsetKey) (topic uint64, isOurs bool) {
	o := c.offsets[key]
	t := catalog.TopicByName(key.topic)
	if o == nil || t == nil {
		return 0, false
	}

	if group := catalog.Consumers.Groups[key.group]; group != nil {
		if committed, has := group.Offsets[fsm.TP{Topic: t.ID, Partition: key.partition}]; has {
			o.set(committed.Offset, committed.Metadata)
			return t.ID, true
		}
	}
	delete(c.offsets, key)
	return 0, false
}

func (o *offset) set(to int64, metadata string) {
	o.Offset = to
	o.Metadata = []byte(metadata)
	if o.decidedAt.IsZero() {
		o.decided = to
		o.decidedAt = time.Now()
	}
}

// noteEnd notes where a marker lies. p may be nil.
func (p *producer) noteEnd(tp fsm.TP, at markerEnd) {
	if p == nil {
		return
	}
	for _, topic := range p.Topics {
		if m, has := topic.Partitions[tp.Partition]; has && topic.ID == tp.Topic && m.Turn == at.turn {
			m.end = at.end
			topic.Partitions[tp.Partition] = m
		}
	}
}

// forgetWrittenMarkers keeps a busy producer's row as small as its last transaction.
func (w *Writer) forgetWrittenMarkers(p *producer) {
	for name, topic := range p.Topics {
		maps.DeleteFunc(topic.Partitions, func(partition int32, m marker) bool {
			return m.end > 0 && w.hasReached(fsm.TP{Topic: topic.ID, Partition: partition}, m.end)
		})
		if len(topic.Partitions) == 0 {
			delete(p.Topics, name)
		}
	}
}

func (w *Writer) hasReached(tp fsm.TP, offset int64) bool {
	end, serves := w.node.Served(tp)
	return serves && end >= offset
}

// changedRows returns the due rows that differ from the broker's. The new decisions and their offsets come last.
func (c *brokerCopy) changedRows() []broker.Row {
	var others, decided []broker.Row
	add := func(rows *[]broker.Row, key string, value []byte) {
		if !bytes.Equal(value, c.rows[key]) || c.invalid[key] {
			*rows = append(*rows, broker.Row{Key: key, Value: value})
		}
	}

	for key := range c.invalid {
		others = append(others, broker.Row{Key: key})
	}
	for key, isDecided := range c.dueOffsets {
		if isDecided {
			add(&decided, key.String(), encode(c.offsets[key]))
		} else {
			add(&others, key.String(), encode(c.offsets[key]))
		}
	}
	for id := range c.dueProducers {
		add(&decided, producerKey(id), encode(c.producers[id]))
	}
	return append(others, decided...)
}

// writeRows makes the last batch as large as possible, because the broker appends a batch whole or not at all.
func (w *Writer) writeRows(ctx context.Context, rows []broker.Row) error {
	first := len(rows)
	size := 0
	for ; first > 0 && size < batchBytes; first-- {
		size += len(rows[first-1].Key) + len(rows[first-1].Value)
	}
	if first > 0 {
		if err := w.writeRows(ctx, rows[:first]); err != nil {
			return err
		}
	}

	if err := w.admin.WriteRows(ctx, Topic, rows[first:]); err != nil {
		return err
	}
	stall.Progress(ctx)
	for _, row := range rows[first:] {
		w.copy.rows[row.Key] = row.Value
		if row.Value == nil {
			delete(w.copy.rows, row.Key)
		}
	}
	return nil
}
