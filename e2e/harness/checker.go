//go:build e2e

package harness

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// Findings collects what a check found wrong, a few of each kind.
type Findings struct {
	ByKind map[string]int
	Lines  []string
}

func (f *Findings) add(kind, format string, args ...any) {
	if f.ByKind == nil {
		f.ByKind = map[string]int{}
	}
	f.ByKind[kind]++
	if f.ByKind[kind] <= 5 {
		f.Lines = append(f.Lines, kind+": "+fmt.Sprintf(format, args...))
	}
}

// Check compares what each broker stores with what the producers and the
// consumer saw. Kinds of finding:
//
//	lost        an acknowledged record is not at its offset
//	duplicate   a payload is at two offsets of one broker
//	foreign     a value that no producer sent, or in another partition
//	gap         offsets do not count 0, 1, 2, ..., apart from ExpectGaps
//	different   two brokers hold different records
//	order       a producer's records are in another order than it sent them
//	real-time   a record got an offset below one acknowledged before it was sent
//	consumer    the consumer saw a gap, a repeat or another value than stored
func (h *History) Check(dumps map[int]Dump, partitions int32) Findings {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	var f Findings
	sentAt := map[string]int32{}
	for producer, ops := range h.Ops {
		for counter, o := range ops {
			sentAt[Payload(producer, counter, o.Partition)] = o.Partition
			if o.State == OpAcked && o.offset <= o.atLeast {
				f.add("real-time", "%s record %d got offset %d/%d, when %d had been acknowledged before", producer, counter, o.Partition, o.offset, o.atLeast)
			}
		}
	}
	ids := slices.Sorted(maps.Keys(dumps))
	for _, id := range ids {
		name := fmt.Sprintf("broker of node %d", id)
		h.checkAcks(&f, name, dumps[id])
		h.checkStored(&f, name, dumps[id], sentAt)
		if err := SameDump(dumps[ids[0]], dumps[id], partitions); err != nil {
			f.add("different", "brokers of node %d and %d: %v", ids[0], id, err)
		}
	}
	if len(ids) > 0 {
		h.checkConsumer(&f, dumps[ids[0]])
	}
	return f
}

func (h *History) checkAcks(f *Findings, name string, d Dump) {
	for producer, ops := range h.Ops {
		for counter, o := range ops {
			if o.State != OpAcked {
				continue
			}
			records := d[o.Partition]
			want := Payload(producer, counter, o.Partition)
			i, found := slices.BinarySearchFunc(records, o.offset, func(s Stored, off int64) int { return int(s.Offset - off) })
			if !found {
				f.add("lost", "%s: %s record %d, acknowledged at %d/%d, is not there", name, producer, counter, o.Partition, o.offset)
			} else if records[i].Value != want {
				f.add("lost", "%s: at %d/%d stands %.40q, acknowledged was %.40q", name, o.Partition, o.offset, records[i].Value, want)
			}
		}
	}
}

func (h *History) checkStored(f *Findings, name string, d Dump, sentAt map[string]int32) {
	seen := map[string]int64{}
	for p, records := range d {
		lastCounter := map[string]int{}
		for i, r := range records {
			if r.Offset != h.offsetOf(p, i) {
				f.add("gap", "%s: record number %d of partition %d has offset %d", name, i, p, r.Offset)
			}
			if at, ok := sentAt[r.Value]; !ok || at != p {
				f.add("foreign", "%s: at %d/%d stands %.60q, which no producer sent there", name, p, r.Offset, r.Value)
				continue
			}
			if first, again := seen[r.Value]; again {
				f.add("duplicate", "%s: %.40q stands at %d and at %d of partition %d", name, r.Value, first, r.Offset, p)
				continue
			}
			seen[r.Value] = r.Offset
			producer, rest, _ := strings.Cut(r.Value, "/")
			var counter int
			if _, err := fmt.Sscanf(rest, "%d/", &counter); err != nil {
				f.add("foreign", "%s: at %d/%d stands %.60q", name, p, r.Offset, r.Value)
				continue
			}
			if last, ok := lastCounter[producer]; ok && counter < last {
				f.add("order", "%s: in partition %d %s record %d stands behind %d", name, p, producer, counter, last)
			}
			lastCounter[producer] = counter
		}
	}
}

func (h *History) checkConsumer(f *Findings, d Dump) {
	for p, seen := range h.consumed {
		for i, s := range seen {
			if s.Offset != h.offsetOf(p, i) {
				f.add("consumer", "record number %d of partition %d came with offset %d", i, p, s.Offset)
				break
			}
			if i >= len(d[p]) || d[p][i] != s {
				f.add("consumer", "at %d/%d it was given %.40q, which the broker does not hold there", p, s.Offset, s.Value)
				break
			}
		}
	}
}

// Report fails the test with everything found.
func (f Findings) Report(t *testing.T) {
	t.Helper()
	for _, l := range f.Lines {
		t.Error(l)
	}
	if len(f.ByKind) > 0 {
		t.Errorf("findings by kind: %v", f.ByKind)
	}
}
