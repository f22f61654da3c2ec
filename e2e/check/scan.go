package check

import (
	"maps"
	"slices"
)

// Reading is what one pass over a partition gave, from the row's Offset on. Seen rows say
// which records those are.
type Reading struct {
	End    int64      `json:"end"`              // the offset that the reader would ask for next
	Runs   [][2]int64 `json:"runs,omitempty"`   // the offsets that had records, each from and below
	Merged int        `json:"merged,omitempty"` // batches with several records
	Direct bool       `json:"direct,omitempty"` // from the node's broker, not through the node
	Final  bool       `json:"final,omitempty"`  // nothing is written any more, and it had time to catch up
}

// Add notes the next record.
func (r *Reading) Add(offset int64) {
	if n := len(r.Runs); n > 0 && r.Runs[n-1][1] == offset {
		r.Runs[n-1][1]++
		return
	}
	r.Runs = append(r.Runs, [2]int64{offset, offset + 1})
}

// copyOf names whose records a reader gets.
type copyOf struct {
	node   int
	direct bool
}

// final is the last state of a copy.
type final struct {
	by     string
	end    int64
	values map[string]int64 // by key: the offset of its last value
}

func (c *Checker) seen(k tp, e Event) {
	if !c.known(k, e, e.By) {
		return
	}
	r := ref{e.Producer, e.Seq}
	if o := c.op(r); o.key != e.Key || o.tombstone != e.Tombstone {
		c.r.add("foreign", "%s has %s record %d at %d of %s/%d with key %q, tombstone %t: it was not sent so", e.By, r.producer, r.seq, e.Offset, k.topic, k.partition, e.Key, e.Tombstone)
	}
	c.see(k, e, e.By)
}

func (c *Checker) scan(k tp, a *aging, e Event) {
	r := e.Reading
	c.r.Counts.Deletion.Scans++
	c.r.Counts.Deletion.Merged += r.Merged
	if bound := a.bound(e); len(r.Runs) > 0 && r.Runs[0][0] < bound {
		c.r.add("returned", "%s was given offset %d of %s/%d, after the log had started at %d", e.By, r.Runs[0][0], k.topic, k.partition, bound)
	}
	values := make(map[string]int64)
	next := e.Offset
	for _, run := range append(slices.Clone(r.Runs), [2]int64{r.End, r.End}) {
		for ; next < min(run[0], a.end); next++ {
			c.missing(k, a, a.records[next], e.At, e.By)
		}
		for next = run[0]; next < run[1]; next++ {
			switch o := a.records[next]; {
			case o == nil || o.key == "":
			case o.tombstone:
				delete(values, o.key)
			default:
				values[o.key] = next
			}
		}
	}
	c.deletedKeys(k, a, e, values)
	if !r.Final {
		return
	}
	if last := c.part(k).maxAcked; r.End <= last {
		c.r.add("lost", "%s: %s/%d ends at %d, acknowledged was %d", e.By, k.topic, k.partition, r.End, last)
	}
	a.finals = append(a.finals, final{e.By, r.End, values})
}

// deletedKeys reports the values of keys whose last record is a tombstone that the scan passed
// over. A cleaner may remove a value after a reader got it, and the tombstone before the reader
// is there. So only a value that the next scan has again is a finding.
func (c *Checker) deletedKeys(k tp, a *aging, e Event, values map[string]int64) {
	of, orphans := copyOf{e.Node, e.Reading.Direct}, make(map[int64]bool)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		last := a.last(key)
		if !last.tombstone || last.offset >= e.Reading.End {
			continue
		}
		offset := values[key]
		reported, again := a.orphans[of][offset]
		if orphans[offset] = again; again && !reported {
			c.r.add("key-returned", "%s was given the value at %d of %s/%d for key %q, and not its tombstone at %d", e.By, offset, k.topic, k.partition, key, last.offset)
		}
	}
	a.orphans[of] = orphans
}

// last returns the key's record with the highest known offset.
func (a *aging) last(key string) (last *op) {
	for _, o := range a.keys[key] {
		if o.placed && (last == nil || o.offset > last.offset) {
			last = o
		}
	}
	return last
}

// overwritten reports whether the log has a later record of the same key, or perhaps has.
func (a *aging) overwritten(o *op) (certainly, perhaps bool) {
	for _, other := range a.keys[o.key] {
		certainly = certainly || other.placed && other.offset > o.offset
		perhaps = perhaps || !other.placed && other.state == open
	}
	return certainly, perhaps
}

// compareFinals reports the first difference in what a consumer makes of two copies. They may
// differ in the values that were overwritten.
func (c *Checker) compareFinals(k tp, a *aging, x, y final) {
	if x.end != y.end {
		c.r.add("different", "%s/%d ends at %d for %s, and at %d for %s", k.topic, k.partition, x.end, x.by, y.end, y.by)
		return
	}
	value := func(f final, key string) int64 {
		if offset, ok := f.values[key]; ok && offset >= a.told {
			return offset
		}
		return -1
	}
	for _, key := range slices.Sorted(maps.Keys(a.keys)) {
		if vx, vy := value(x, key), value(y, key); vx != vy {
			c.r.add("different", "%s/%d: the last value of key %q is at %d for %s, and at %d for %s (-1: none)", k.topic, k.partition, key, vx, x.by, vy, y.by)
			return
		}
	}
}

// Missed counts the keys that had a value at the node's last Backup row, and whose later
// tombstone a broker has cleaned away since.
func (c *Checker) Missed(node int) (keys int) {
	backup, ok := c.backups[node]
	if !ok {
		return 0
	}
	for _, p := range c.parts {
		if p.aging != nil {
			keys += p.aging.deletedSince(backup)
		}
	}
	return keys
}

func (a *aging) deletedSince(backup Event) (keys int) {
	for key, ops := range a.keys {
		before := func(o *op) bool { return o.state == acked && o.ackedAt < backup.At-backup.Lasts && o.offset >= a.told }
		if last := a.last(key); last != nil && last.cleaned && last.sent > backup.At && slices.ContainsFunc(ops, before) {
			keys++
		}
	}
	return keys
}
