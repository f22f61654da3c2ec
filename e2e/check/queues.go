package check

import (
	"maps"
	"slices"
	"time"
)

// Findings about a share group, with the number of their rule:
//
//	passed-over    a record is neither accepted, rejected, at its delivery limit, deleted nor compacted (1)
//	miscounted     no deliveries or lost responses explain a count (1); a confirmed release or the limit forbids it (4)
//	redelivered    a fetch that began after a confirmed accept or reject got the record (2)
//	settled-twice  a record has two of them (2)
//	held-twice     two members held a record at once, or one lost its lock early under the same leader (3)
//	misdelivered   a member got what a consumer with read_committed does not get at that offset (5)

// Rows of a share group.
const (
	Delivered  Kind = "delivered"  // session By got the record at Offset, and is finished with it: Delivery
	NoResponse Kind = "unanswered" // the response to a fetch for the partition was lost; it was sent at Delivery.Asked
	Queued     Kind = "queued"     // in the end a consumer with read_committed gets this record; Delivery has its Sum
	Drained    Kind = "drained"    // the lag is 0, and all Queued rows from Offset on are written; Seq is the delivery limit
	Thinned    Kind = "thinned"    // the partition may be compacted
)

// Ack is what a member says of a record, by Kafka's numbers.
type Ack int8

// The acknowledgements.
const (
	Accept Ack = iota + 1
	Release
	Reject
	Renew
)

// Delivery is the life of one lock, as its member saw it.
type Delivery struct {
	Count     int           `json:"count,omitempty"`
	Sum       uint32        `json:"sum,omitempty"` // of key, value and timestamp
	Asked     time.Duration `json:"asked,omitempty"`
	Got       time.Duration `json:"got,omitempty"`
	Expires   time.Duration `json:"expires,omitempty"` // at the earliest
	Held      time.Duration `json:"held,omitempty"`    // when its last confirmed acknowledgement was sent
	Ack       Ack           `json:"ack,omitempty"`     // the last one
	Outcome   Kind          `json:"outcome,omitempty"` // OK, Info, or Fail for INVALID_RECORD_STATE
	Responded time.Duration `json:"answered,omitempty"`
}

func (d *Delivery) settles() bool { return d.Ack == Accept || d.Ack == Reject }

// Queues counts records of a share group.
type Queues struct {
	Accepted, Released, Rejected int // confirmed
	Refused, Unknown, Abandoned  int
	AtLimit                      int
}

func (q Queues) figures() []figure {
	return []figure{{q.Accepted, "records accepted"}, {q.Released, "released"}, {q.Rejected, "rejected"}, {q.Refused, "acknowledged too late"},
		{q.Unknown, "with an unknown outcome"}, {q.Abandoned, "left by a member that died"}, {q.AtLimit, "at the delivery limit"}}
}

// String lists all counts.
func (q Queues) String() string { return listFigures(q.figures()) }

func (q *Queues) count(d *Delivery) {
	switch {
	case d.Outcome == Fail:
		q.Refused++
	case d.Outcome == Info:
		q.Unknown++
	case d.Ack == Accept:
		q.Accepted++
	case d.Ack == Release:
		q.Released++
	case d.Ack == Reject:
		q.Rejected++
	default:
		q.Abandoned++
	}
}

// sharePartition is a share-partition: what the share group did in one partition.
type sharePartition struct {
	deliveries map[int64][]*Delivery
	lost       []time.Duration
	records    map[int64]queued
	newest     map[string]int64 // by key
	thinned    bool
	limit      int // 0 until it is drained
}

type queued struct {
	sum       uint32
	key       string
	tombstone bool
}

// mostLost is how many of the lost responses are believed to have had the same record. Without a bound, a long
// run would have an excuse for everything.
const mostLost = 3

func (q *sharePartition) lostBefore(at time.Duration) int {
	n, _ := slices.BinarySearch(q.lost, at)
	return min(n, mostLost)
}

func (c *Checker) shareRow(k tp, e Event) {
	p := c.part(k)
	if p.sharePartition == nil {
		p.sharePartition = &sharePartition{deliveries: map[int64][]*Delivery{}, records: map[int64]queued{}, newest: map[string]int64{}}
	}
	switch q := p.sharePartition; e.Kind {
	case Delivered:
		q.deliveries[e.Offset] = append(q.deliveries[e.Offset], e.Delivery)
		c.r.Counts.Queues.count(e.Delivery)
		if e.Broken {
			c.r.add("misdelivered", "%s got a lock on %d of %s/%d, which is no producer's record", e.By, e.Offset, k.topic, k.partition)
		}
	case NoResponse:
		q.lost = append(q.lost, e.Delivery.Asked)
	case Queued:
		q.records[e.Offset], q.newest[e.Key] = queued{e.Delivery.Sum, e.Key, e.Tombstone}, max(q.newest[e.Key], e.Offset)
	case Thinned:
		q.thinned = true
	default:
		q.limit = e.Seq
		c.judgeSharePartition(k, q, e)
	}
}

func (c *Checker) judgeSharePartition(k tp, q *sharePartition, drained Event) {
	slices.Sort(q.lost)
	for _, offset := range slices.Sorted(maps.Keys(q.deliveries)) {
		all := q.deliveries[offset]
		r, kept := q.records[offset]
		for _, d := range all {
			if d.Sum != all[0].Sum || kept && d.Sum != r.sum || !kept && offset >= drained.Offset && !q.thinned {
				c.r.add("misdelivered", "%d of %s/%d was delivered as %+v; the log has %+v", offset, k.topic, k.partition, *d, r)
			}
			if kind, other := q.breach(d, all); kind != "" {
				c.r.add(kind, "%d of %s/%d: %+v beside %+v", offset, k.topic, k.partition, *d, other)
			}
		}
	}
	for _, offset := range slices.Sorted(maps.Keys(q.records)) {
		r, settled, count := q.records[offset], false, 0
		for _, d := range q.deliveries[offset] {
			settled, count = settled || d.settles() && d.Outcome != Fail, max(count, d.Count)
		}
		switch {
		case settled:
		case count+q.lostBefore(drained.At) >= q.limit:
			c.r.Counts.Queues.AtLimit++
		case !q.thinned || !r.tombstone && (r.key == "" || q.newest[r.key] == offset): // each broker compacts in its own time
			c.r.add("passed-over", "%d of %s/%d is done after %d deliveries, and no member accepted or rejected it", offset, k.topic, k.partition, count)
		}
	}
}

// breach returns the rule that a delivery breaks, and with which other one of its record.
func (q *sharePartition) breach(d *Delivery, all []*Delivery) (kind string, with *Delivery) {
	explained := 1 + q.lostBefore(d.Got)
	for _, o := range all {
		if o == d {
			continue
		}
		if o.Asked < d.Got {
			explained++
		}
		switch confirmed := o.Outcome == OK; {
		case confirmed && o.settles() && d.Outcome == OK && d.settles():
			return "settled-twice", o
		case confirmed && o.settles() && o.Responded < d.Asked:
			return "redelivered", o
		case confirmed && o.Ack == Release && o.Responded < d.Asked && d.Count <= o.Count:
			return "miscounted", o
		case d.Got < o.Held && o.Got < max(d.Asked, d.Held):
			return "held-twice", o
		}
	}
	switch {
	case d.Count < 1 || d.Count > min(explained, q.limit):
		return "miscounted", nil
	case d.Outcome == Fail && d.Responded < d.Expires: // a change of leader has another code
		return "held-twice", nil
	}
	return "", nil
}
