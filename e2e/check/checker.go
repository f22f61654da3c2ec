package check

import (
	"maps"
	"slices"
	"time"
)

// Findings by kind, with the usual number of the invariant:
//
//	lost           an acknowledged or delivered record is not at its offset on a broker (S1)
//	different      two brokers hold different records, starts or ends (S2)
//	inconsistent   two readers saw different values at an offset (S3)
//	duplicate      the log has a record more often than it was sent (S4)
//	failed-visible the log has a record that was definitely refused (S5)
//	foreign        no producer of this run sent this value to this partition (S5)
//	order          the records of an idempotent producer are in another order (S6)
//	real-time      a record got an offset below one that was acknowledged before it was sent (S7)
//	skipped        a consumer skipped an existing record (S8)
//	backwards      a consumer got an offset again, or a lower one (S8)
//	unseen         a consumer did not reach the end (S8)
//	watermark      a high watermark went down without a restart of the node (S9)
//	gap            a broker's offsets are not consecutive
//	stale          an end offset is below one that was acknowledged before the request (S11)
//	early          a record is missing, and no setting, DeleteRecords or later record allows it yet
//	returned       a reader got a record below a log start that was reported before
//	start-back     a log start is below one that was reported before
//	key-returned   a reader got a deleted key's value, and not its tombstone
//	overdue        records outlast their retention
//	aborted-read   a reader with read_committed got a record of an aborted or open transaction
//	torn           a part of a transaction's records and offsets took effect, and another did not
//	copied-twice   two committed transactions copied one record
//	zombie         a commit succeeded after an abort, or after a successor got the transactional id
//	left-open      in the end a stable offset is below the log end offset
//	reported       a finding of the harness itself, for example a quarantined partition

type tp struct {
	topic     string
	partition int32
}

// ref identifies a record.
type ref struct {
	producer string
	seq      int
}

type outcome uint8

const (
	open outcome = iota
	acked
	refused
)

type op struct {
	ref
	tp      tp
	state   outcome
	sends   int
	offset  int64
	atLeast int64 // highest offset that the partition had acknowledged before the first send, -1 if none

	sent, ackedAt time.Duration
	key           string
	tombstone     bool
	bytes         int
	placed        bool // its offset is known; only in topics from which records leave
	gone          bool // it was missing, and that is judged
	cleaned       bool // it is a tombstone that a broker has removed
}

type producer struct {
	idempotent bool
	ops        map[int]*op
}

// part is the state of one partition on all nodes.
type part struct {
	deliveredEnd   int64         // the offset after the last record that a consumer got
	at             map[int64]ref // the first value seen at each offset
	maxAcked       int64         // -1 if none
	held           map[int]*held // by node, read at the end
	aging          *aging
	sharePartition *sharePartition
}

// held is one broker's copy of a partition.
type held struct {
	offsets []int64
	refs    []ref
	end     int64 // -1: not read to the end
}

// session is one consumer's progress in one partition.
type session struct {
	last  int64 // last offset that the consumer got, -1 if none
	skips []span
}

type span struct{ from, to int64 } // to is exclusive

type fault struct {
	at, lasts time.Duration
	kind      string
	leading   bool
	landed    bool
}

// Need is the minimum that a run must contain to prove something. Zero means no minimum.
type Need struct {
	Acked        int // acknowledged records
	Info         int // records whose outcome the producer does not know
	Deletion     Deletion
	Merges       Merges
	Transactions Transactions
	Queues       Queues
}

// Checker checks the rows of a history one by one. One goroutine at a time may use it.
type Checker struct {
	need      Need
	r         Report
	producers map[string]*producer
	parts     map[tp]*part
	sessions  map[string]map[tp]*session
	asked     map[string]map[tp]int64 // by reader: highest acknowledged offset when it asked
	marks     map[string]map[tp]int64 // by process of a node: the highest watermark
	expects   []Event
	faults    map[int]*fault
	leaders   []time.Duration // when a leader changed
	infos     int
	changes   map[string]changes // by topic
	backups   map[int]Event      // by node
	counters  map[counter]int
	tx        atomicity
}

// New returns a checker without any rows.
func New(need Need) *Checker {
	return &Checker{need: need, producers: make(map[string]*producer), parts: make(map[tp]*part),
		sessions: make(map[string]map[tp]*session), asked: make(map[string]map[tp]int64),
		marks: make(map[string]map[tp]int64), faults: make(map[int]*fault),
		changes: make(map[string]changes), backups: make(map[int]Event), counters: make(map[counter]int), tx: newAtomicity()}
}

func (c *Checker) part(k tp) *part {
	p := c.parts[k]
	if p == nil {
		p = &part{at: make(map[int64]ref), maxAcked: -1, held: make(map[int]*held)}
		c.parts[k] = p
	}
	return p
}

// Reported adds a finding of the harness itself.
func (c *Checker) Reported(format string, args ...any) { c.r.add("reported", format, args...) }

// Doubt adds a reason why a pass may prove nothing.
func (c *Checker) Doubt(format string, args ...any) { c.r.doubt(format, args...) }

// Add checks the next row.
func (c *Checker) Add(e Event) {
	k := tp{e.Topic, e.Partition}
	switch e.Kind {
	case Send:
		c.send(k, e)
	case OK, Fail, Info:
		c.outcome(k, e)
	case Assign:
		c.session(e.By, k).last = e.Offset - 1
		if e.Offset < 0 {
			c.session(e.By, k).last = -1
		}
	case Poll:
		c.poll(k, e)
	case Ask:
		nested(c.asked, e.By)[k] = c.part(k).maxAcked
	case Resume:
		// Only for people who read the history. Later responses must meet the same rules.
	case End:
		seen, ok := c.asked[e.By][k]
		if ok && e.Offset <= seen {
			c.r.add("stale", "%s was told that %s/%d ends at %d, when %d had been acknowledged before it asked", e.By, k.topic, k.partition, e.Offset, seen)
		}
	case Watch:
		m := nested(c.marks, e.By)
		if e.Offset < m[k] {
			c.r.add("watermark", "%s shows high watermark %d of %s/%d, and showed %d before", e.By, e.Offset, k.topic, k.partition, m[k])
		}
		m[k] = max(m[k], e.Offset)
	case Stored:
		c.stored(k, e)
	case Read:
		c.holding(k, e.Node).end = e.Offset
	case Expect:
		c.expects = append(c.expects, e)
	case Counted:
		c.counted(e)
	case Alter:
		c.alter(e)
	case Altered, Unsure:
		c.altered(e)
	case Delete, Deleted, Look, Start, Seen, Scan, Due:
		c.deletionRow(k, e)
	case Write, Written, Copy, Commit, Committed, Aborted, Late:
		c.producerRow(k, e)
	case Delivered, NoResponse, Queued, Drained, Thinned:
		c.shareRow(k, e)
	case Given, Covered, Position:
		c.readerRow(k, e)
	default:
		c.faultRow(e)
	}
}

func (c *Checker) faultRow(e Event) {
	switch e.Kind {
	case Backup:
		c.backups[e.Node] = e
	case Restore:
		c.r.Counts.Deletion.Missed += c.Missed(e.Node)
	case Fault:
		c.faults[e.Seq] = &fault{at: e.At, lasts: e.Lasts, kind: e.Text, leading: e.Leading}
	case Landed:
		if f := c.faults[e.Seq]; f != nil {
			f.landed = true
		}
	case Leader:
		c.leaders = append(c.leaders, e.At)
	default:
		c.r.doubt("a row of kind %q is not understood", e.Kind)
	}
}

func nested[V any](m map[string]map[tp]V, by string) map[tp]V {
	if m[by] == nil {
		m[by] = make(map[tp]V)
	}
	return m[by]
}

func (c *Checker) send(k tp, e Event) {
	p := c.producers[e.Producer]
	if p == nil {
		p = &producer{idempotent: e.Idem, ops: make(map[int]*op)}
		c.producers[e.Producer] = p
	}
	o := p.ops[e.Seq]
	if o == nil {
		o = &op{ref: ref{e.Producer, e.Seq}, tp: k, atLeast: c.part(k).maxAcked, sent: e.At, key: e.Key, tombstone: e.Tombstone, bytes: e.Bytes}
		p.ops[e.Seq] = o
		if a := c.aging(k); a != nil {
			a.sent(o)
		}
	}
	o.sends++
}

func (c *Checker) outcome(k tp, e Event) {
	var o *op
	if p := c.producers[e.Producer]; p != nil {
		o = p.ops[e.Seq]
	}
	switch {
	case o == nil:
		c.r.doubt("%s record %d has an outcome and was never sent", e.Producer, e.Seq)
	case e.Kind == Info:
		c.infos++
	case e.Kind == Fail:
		if o.state == open && o.sends == 1 {
			c.refuse(o)
		}
	default:
		o.state, o.ackedAt = acked, e.At
		if e.Offset <= o.atLeast {
			c.r.add("real-time", "%s record %d got offset %d of %s/%d, when %d had been acknowledged before it was sent", e.Producer, e.Seq, e.Offset, k.topic, k.partition, o.atLeast)
		}
		p := c.part(k)
		p.maxAcked = max(p.maxAcked, e.Offset)
		c.see(k, e, "the acknowledgement")
		o.offset = e.Offset
	}
}

// see records the value at an offset. If an earlier reader saw another one, that is a finding.
func (c *Checker) see(k tp, e Event, who string) {
	p, offset, r := c.part(k), e.Offset, ref{e.Producer, e.Seq}
	before, ok := p.at[offset]
	if !ok {
		p.at[offset] = r
		c.place(k, offset, r, e.At)
	} else if before != r {
		c.r.add("inconsistent", "at %d of %s/%d %s has %s record %d, before it was %s record %d", offset, k.topic, k.partition, who, r.producer, r.seq, before.producer, before.seq)
	}
}

// known reports whether a producer of this run sent this value to this partition. If not,
// that is a finding.
func (c *Checker) known(k tp, e Event, who string) bool {
	if e.Broken {
		c.r.add("foreign", "%s has %s at %d of %s/%d", who, e.Text, e.Offset, k.topic, k.partition)
		return false
	}
	if p := c.producers[e.Producer]; p == nil || p.ops[e.Seq] == nil || p.ops[e.Seq].tp != k {
		c.r.add("foreign", "%s has %s record %d at %d of %s/%d, which was not sent there", who, e.Producer, e.Seq, e.Offset, k.topic, k.partition)
		return false
	}
	return true
}

func (c *Checker) session(by string, k tp) *session {
	m := nested(c.sessions, by)
	if m[k] == nil {
		m[k] = &session{last: -1}
	}
	return m[k]
}

func (c *Checker) poll(k tp, e Event) {
	c.r.Counts.Polled++
	if c.known(k, e, e.By) {
		c.see(k, e, e.By)
		c.part(k).deliveredEnd = max(c.part(k).deliveredEnd, e.Offset+1)
	}
	s := c.session(e.By, k)
	switch {
	case e.Offset <= s.last:
		c.r.add("backwards", "%s was given offset %d of %s/%d after %d", e.By, e.Offset, k.topic, k.partition, s.last)
		return
	case s.last >= 0 && e.Offset > s.last+1:
		s.skips = append(s.skips, span{s.last + 1, e.Offset})
	}
	s.last = e.Offset
}

func (c *Checker) holding(k tp, node int) *held {
	p := c.part(k)
	if p.held[node] == nil {
		p.held[node] = &held{end: -1}
	}
	return p.held[node]
}

func (c *Checker) stored(k tp, e Event) {
	c.r.Counts.Stored++
	h := c.holding(k, e.Node)
	h.offsets = append(h.offsets, e.Offset)
	r := ref{e.Producer, e.Seq}
	if c.known(k, e, nodeName(e.Node)) {
		c.see(k, e, nodeName(e.Node))
	} else {
		r = ref{"?" + e.Text, e.Seq}
	}
	h.refs = append(h.refs, r)
}

// Finish runs the checks that need the whole history, and returns the report. Call it
// once, after the last row.
func (c *Checker) Finish() Report {
	keys := slices.SortedFunc(maps.Keys(c.parts), compareTP)
	for _, k := range keys {
		c.finishPart(k, c.parts[k])
	}
	c.finishAcks()
	for _, by := range slices.Sorted(maps.Keys(c.sessions)) {
		for _, k := range keys {
			if s := c.sessions[by][k]; s != nil {
				c.finishSession(by, k, s)
			}
		}
	}
	for _, e := range c.expects {
		k := tp{e.Topic, e.Partition}
		if s, p := c.session(e.By, k), c.part(k); s.last < p.maxAcked {
			c.r.add("unseen", "%s got to offset %d of %s/%d, acknowledged was %d", e.By, s.last, k.topic, k.partition, p.maxAcked)
		}
	}
	c.finishTransactions()
	c.finishFaults()
	c.doubtFewer(c.r.Counts.Deletion.figures(), c.need.Deletion.figures())
	c.doubtFewer(c.r.Counts.Merges.figures(), c.need.Merges.figures())
	c.doubtFewer(c.r.Counts.Queues.figures(), c.need.Queues.figures())
	return c.r
}
