package check

import (
	"fmt"
	"maps"
	"slices"
)

// Rows of transactions. By names a transaction, and no two have one name. A record without a
// transaction in the same topics is written as a transaction of its own, with Text Plain.
const (
	Write     Kind = "write"     // By is about to send a record; one with a Key may be compacted away
	Written   Kind = "written"   // it is acknowledged at Offset
	Copy      Kind = "copy"      // By got a record, writes a copy of it and commits the offset behind it
	Commit    Kind = "commit"    // the commit of By is about to be requested
	Committed Kind = "committed" // it is acknowledged
	Aborted   Kind = "aborted"   // By is certain never to commit; Text may be Fenced or Abandoned
	Late      Kind = "late"      // a node has responded to a delayed request of the API Text, in the middle of By
)

// Rows of readers with read_committed. Each begins at offset 0.
const (
	Given Kind = "given" // By got a record; if Node is set, Leading says whether that named itself the leader
	// Covered says that By has read up to Offset. With a Reading nothing is written any more, every
	// timeout has passed, and Offset is the stable offset.
	Covered  Kind = "covered"
	Position Kind = "position" // in the end the copiers' committed offset is Offset
)

// Texts of these rows.
const (
	Plain     = "plain"
	Fenced    = "fenced"    // a successor has got the transactional id
	Abandoned = "abandoned" // its producer is gone and has no successor, so its timeout must end it

	LateEnd     = "EndTxn"
	LateProduce = "Produce"
)

// Transactions counts what the transactions of a run have met.
type Transactions struct {
	Committed, Aborted, Unknown int // by what the producer knows
	Fenced, Abandoned           int // among the aborted
	Copied                      int // records
	LateEnds, LateProduces      int
	FromLeaders, FromFollowers  int // records
	Compacted                   int // committed records that a later one replaced
	Finals                      int // copies of partitions that were read in the end
}

func (t Transactions) figures() []figure {
	return []figure{{t.Committed, "transactions committed"}, {t.Aborted, "transactions aborted"}, {t.Unknown, "commits without an answer"},
		{t.Fenced, "producers fenced"}, {t.Abandoned, "transactions abandoned"}, {t.Copied, "records copied"},
		{t.LateEnds, "EndTxn requests delayed"}, {t.LateProduces, "Produce requests delayed"},
		{t.FromLeaders, "committed records read from leaders"}, {t.FromFollowers, "committed records read from followers"},
		{t.Compacted, "committed records compacted away"}, {t.Finals, "last readings of transactions"}}
}

// String lists all counts.
func (t Transactions) String() string { return listFigures(t.figures()) }

// transaction is what is known of one.
type transaction struct {
	name      string
	plain     bool
	requested bool    // its commit
	state     outcome // acked: committed; refused: aborted
	seen      string  // who was first given one of its records, and where
	sources   []*txRecord
}

// visible reports whether every reader must get its records. A commit without a response has
// happened if anybody got one of them.
func (t *transaction) visible() bool {
	return t.state == acked || t.state == open && t.requested && t.seen != ""
}

type txRecord struct {
	ref
	of        *transaction
	tp        tp
	key       string
	offset    int64          // -1: unknown
	copies    []*transaction // that are visible
	compacted bool
}

func (r *txRecord) String() string {
	return fmt.Sprintf("%s record %d of transaction %s, at %d of %s/%d", r.producer, r.seq, r.of.name, r.offset, r.tp.topic, r.tp.partition)
}

// txReading is what one reader got of one partition.
type txReading struct {
	given map[*txRecord]bool
	below int64
	final *Reading
}

// txPart is a partition with transactions.
type txPart struct {
	records  []*txRecord
	at       map[int64]*txRecord
	readings map[string]*txReading
	position int64 // -1: no copier reads it
}

// atomicity is the checker's state for transactions.
type atomicity struct {
	byName  map[string]*transaction
	records map[ref]*txRecord
	parts   map[tp]*txPart
}

func newAtomicity() atomicity {
	return atomicity{make(map[string]*transaction), make(map[ref]*txRecord), make(map[tp]*txPart)}
}

func (a *atomicity) transaction(name string) *transaction {
	if a.byName[name] == nil {
		a.byName[name] = &transaction{name: name}
	}
	return a.byName[name]
}

func (a *atomicity) part(k tp) *txPart {
	if a.parts[k] == nil {
		a.parts[k] = &txPart{at: make(map[int64]*txRecord), readings: make(map[string]*txReading), position: -1}
	}
	return a.parts[k]
}

func (p *txPart) reading(by string) *txReading {
	if p.readings[by] == nil {
		p.readings[by] = &txReading{given: make(map[*txRecord]bool)}
	}
	return p.readings[by]
}

func (c *Checker) producerRow(k tp, e Event) {
	t, counts := c.tx.transaction(e.By), &c.r.Counts.Transactions
	switch e.Kind {
	case Write:
		r := &txRecord{ref: ref{e.Producer, e.Seq}, of: t, tp: k, key: e.Key, offset: -1}
		t.plain, c.tx.records[r.ref] = e.Text == Plain, r
		c.tx.part(k).records = append(c.tx.part(k).records, r)
	case Written:
		c.locate(k, e, "the acknowledgement")
	case Copy:
		if r := c.give(k, e); r != nil {
			t.sources = append(t.sources, r)
		}
	case Commit:
		t.requested = true
	case Committed:
		if t.state == refused {
			c.r.add("zombie", "transaction %s was committed, after it had been aborted or its producer fenced", t.name)
			return
		}
		t.state = acked
	case Aborted:
		t.state = refused
		count(&counts.Fenced, e.Text == Fenced)
		count(&counts.Abandoned, e.Text == Abandoned)
	default:
		count(&counts.LateEnds, e.Text == LateEnd)
		count(&counts.LateProduces, e.Text == LateProduce)
	}
}

func count(n *int, yes bool) {
	if yes {
		*n++
	}
}

func (c *Checker) readerRow(k tp, e Event) {
	p, counts := c.tx.part(k), &c.r.Counts.Transactions
	switch e.Kind {
	case Given:
		if r := c.give(k, e); r != nil {
			p.reading(e.By).given[r] = true
			count(&counts.FromLeaders, e.Node != 0 && !r.of.plain && e.Leading)
			count(&counts.FromFollowers, e.Node != 0 && !r.of.plain && !e.Leading)
		}
	case Covered:
		p.reading(e.By).below, p.reading(e.By).final = e.Offset, e.Reading
		count(&counts.Finals, e.Reading != nil)
	default:
		p.position = e.Offset
	}
}

// locate notes a record's offset. It returns nil if nobody sent the record there.
func (c *Checker) locate(k tp, e Event, who string) *txRecord {
	r, p := c.tx.records[ref{e.Producer, e.Seq}], c.tx.part(k)
	switch {
	case e.Broken || r == nil || r.tp != k:
		c.r.add("foreign", "%s has %s%s record %d at %d of %s/%d, which was not sent there", who, e.Text, e.Producer, e.Seq, e.Offset, k.topic, k.partition)
		return nil
	case r.offset >= 0 && r.offset != e.Offset:
		c.r.add("duplicate", "%s has offset %d for %s", who, e.Offset, r)
	case p.at[e.Offset] != nil && p.at[e.Offset] != r:
		c.r.add("inconsistent", "%s has %s record %d in the place of %s", who, r.producer, r.seq, p.at[e.Offset])
	default:
		r.offset, p.at[e.Offset] = e.Offset, r
	}
	return r
}

// give notes that a reader with read_committed got a record.
func (c *Checker) give(k tp, e Event) *txRecord {
	r := c.locate(k, e, e.By)
	if r == nil || r.of.seen != "" {
		return r
	}
	if r.of.seen = fmt.Sprintf("%s was given %s", e.By, r); !r.of.requested && r.of.state == open {
		c.r.add("aborted-read", "%s, before its commit was requested", r.of.seen)
	}
	return r
}

// finishTransactions checks that each reader got all of a transaction, or nothing.
func (c *Checker) finishTransactions() {
	counts := &c.r.Counts.Transactions
	for _, name := range slices.Sorted(maps.Keys(c.tx.byName)) {
		t := c.tx.byName[name]
		if t.state == refused && t.seen != "" {
			c.r.add("aborted-read", "%s, which was aborted", t.seen)
		}
		count(&counts.Committed, !t.plain && t.state == acked)
		count(&counts.Aborted, !t.plain && t.state == refused)
		count(&counts.Unknown, !t.plain && t.state == open && t.requested)
		if !t.visible() {
			continue
		}
		for _, r := range t.sources {
			r.copies = append(r.copies, t)
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(c.tx.parts), compareTP) {
		p := c.tx.parts[k]
		c.finishReadings(p)
		c.finishEnds(k, p)
		c.finishCopies(p)
	}
	c.doubtFewer(counts.figures(), c.need.Transactions.figures())
}

// finishReadings looks for every committed record in every reading that has passed its offset.
func (c *Checker) finishReadings(p *txPart) {
	newest := make(map[string]int64) // by key
	for _, r := range p.records {
		if r.key != "" && r.of.visible() {
			newest[r.key] = max(newest[r.key], r.offset)
		}
	}
	for _, by := range slices.Sorted(maps.Keys(p.readings)) {
		got := p.readings[by]
		for _, r := range p.records {
			switch passed := got.final != nil || r.offset >= 0 && r.offset < got.below; {
			case !passed || got.given[r] || !r.of.visible():
			case r.key != "" && r.offset >= 0 && r.offset < newest[r.key]:
				count(&c.r.Counts.Transactions.Compacted, !r.compacted)
				r.compacted = true
			case r.of.state == acked:
				c.r.add("lost", "%s was not given %s, which was committed", by, r)
			default:
				c.r.add("torn", "%s was not given %s, but %s", by, r, r.of.seen)
			}
		}
	}
}

// finishEnds checks that all copies end at one offset, with no open transaction.
func (c *Checker) finishEnds(k tp, p *txPart) {
	first := ""
	for _, by := range slices.Sorted(maps.Keys(p.readings)) {
		got := p.readings[by]
		if got.final == nil {
			continue
		}
		if got.below < got.final.End {
			c.r.add("left-open", "%s: the stable offset of %s/%d stays at %d, its end is %d", by, k.topic, k.partition, got.below, got.final.End)
		}
		if first == "" {
			first = by
		} else if end := p.readings[first].final.End; end != got.final.End {
			c.r.add("different", "%s/%d ends at %d for %s, and at %d for %s", k.topic, k.partition, end, first, got.final.End, by)
		}
	}
}

// finishCopies checks that the records below the committed offset have one copy, and the others none.
func (c *Checker) finishCopies(p *txPart) {
	for _, r := range p.records {
		n, consumed := len(r.copies), r.offset < p.position
		count(&c.r.Counts.Transactions.Copied, n > 0)
		switch {
		case n > 1:
			c.r.add("copied-twice", "%s was copied by %s and by %s", r, r.copies[0].name, r.copies[1].name)
		case p.position < 0 || !r.of.visible():
		case n == 0 && consumed:
			c.r.add("torn", "%s has no copy, but the committed offset is %d", r, p.position)
		case n == 1 && !consumed:
			c.r.add("torn", "%s was copied by %s, but the committed offset is %d", r, r.copies[0].name, p.position)
		}
	}
}
