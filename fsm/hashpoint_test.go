package fsm

import (
	"fmt"
	"slices"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// bigBatch has 300 KiB, so that no number of batches matches the distance exactly.
func bigBatch() kafkawire.Batch { return makeBatch(batchSpec{count: 7, size: 300 << 10}) }

// logOf is the test's own record of a log: the hash and sequence at each offset between two
// batches, and the bytes before it.
type logOf struct {
	at    map[int64]partlog.HashPoint
	bytes map[int64]int64
}

func (l *logOf) append(p *Partition, b kafkawire.Batch) {
	if l.at == nil {
		l.at, l.bytes = make(map[int64]partlog.HashPoint), map[int64]int64{p.NextOffset: 0}
	}
	before := l.bytes[p.NextOffset]
	p.take(b, 0)
	l.at[p.NextOffset] = partlog.HashPoint{Offset: p.NextOffset, Hash: p.Hash, Sequence: p.Sequence}
	l.bytes[p.NextOffset] = before + int64(len(b))
}

// check checks that the hash points are few, correct and ascending, and from a given one on
// no further apart than given.
func (l *logOf) check(t *testing.T, p *Partition, from int64, apart int64) {
	t.Helper()
	if n := len(p.HashPoints); n > MaxHashPoints {
		t.Fatalf("%d checkpoints", n)
	}
	last := from
	for i, c := range p.HashPoints {
		if c != l.at[c.Offset] {
			t.Fatalf("checkpoint %d is %+v, the log has %+v there", i, c, l.at[c.Offset])
		}
		if i > 0 && c.Offset <= p.HashPoints[i-1].Offset {
			t.Fatalf("checkpoints %v", p.HashPoints)
		}
		if c.Offset <= from {
			continue
		}
		if gap := l.bytes[c.Offset] - l.bytes[last]; gap > apart {
			t.Fatalf("%d bytes between %d and %d, more than %d", gap, last, c.Offset, apart)
		}
		last = c.Offset
	}
	if gap := l.bytes[p.NextOffset] - l.bytes[last]; gap > apart {
		t.Fatalf("%d bytes after the last checkpoint, more than %d", gap, apart)
	}
}

// withBatches returns the largest possible distance of hash points: the batch that reaches
// the distance is included, and two distances may have been merged.
func withBatches(apart int64, b kafkawire.Batch) int64 {
	return apart / HashPointBytes * (HashPointBytes + int64(len(b)))
}

func TestHashPointsAreCorrectAndFew(t *testing.T) {
	p := newPartition(testTP, "t", 0)
	b := bigBatch()
	var l logOf
	for range 2500 { // 730 MiB
		full := len(p.HashPoints) == MaxHashPoints
		l.append(p, b)
		if full && len(p.HashPoints) < MaxHashPoints {
			// The newest stay: readers of the log's end start there.
			c := p.HashPoints[len(p.HashPoints)-2:]
			if gap := l.bytes[c[1].Offset] - l.bytes[c[0].Offset]; gap > withBatches(HashPointBytes<<(p.spacing.doublings-1), b) {
				t.Fatalf("%d bytes between the last two checkpoints", gap)
			}
		}
		total, apart := l.bytes[p.NextOffset], int64(HashPointBytes)
		// Each distance lasts for at least MaxHashPoints of them.
		for total > apart*MaxHashPoints {
			apart *= 2
		}
		l.check(t, p, 0, withBatches(apart, b))
	}
	if n := len(p.HashPoints); n < MaxHashPoints/2 {
		t.Errorf("only %d checkpoints", n)
	}
}

// A partition that keeps only the last few MiB of a long log has hash points there.
func TestHashPointsFollowTheLogStart(t *testing.T) {
	p := newPartition(testTP, "t", 0)
	g := &Group{Partitions: map[TP]*Partition{testTP: p}}
	b := bigBatch()
	var l logOf
	for range 2500 {
		l.append(p, b)
	}
	if p.spacing.doublings < 2 {
		t.Fatalf("distance of checkpoints is %d MiB", 1<<p.spacing.doublings)
	}
	start := p.HashPoints[50].Offset + 1
	g.logStart(&LogStart{TP: testTP, Offset: start})
	if p.HashPoints[0].Offset > start || p.HashPoints[1].Offset <= start {
		t.Fatalf("log start %d, checkpoints from %+v", start, p.HashPoints[:2])
	}
	for i := range 400 {
		l.append(p, b)
		if i%20 == 0 {
			g.logStart(&LogStart{TP: testTP, Offset: p.NextOffset - 20*7})
		}
	}
	l.check(t, p, p.LogStart, withBatches(HashPointBytes, b))
	coarse, checkpoints := p.spacing, slices.Clone(p.HashPoints)
	g.logStart(&LogStart{TP: testTP, Offset: p.LogStart})
	if p.spacing != coarse || !slices.Equal(p.HashPoints, checkpoints) {
		t.Error("a log start that is no news changed the checkpoints")
	}
}

// A truncation adds a hash point at the new end, and the distance counts from there.
func TestHashPointsAfterATruncation(t *testing.T) {
	p := newPartition(testTP, "t", 0)
	b := bigBatch()
	var l logOf
	for i := range 600 {
		l.append(p, b)
		if i%7 != 6 {
			continue
		}
		to := l.at[p.NextOffset-3*7]
		p.truncate(&Truncate{TP: testTP, Offset: to.Offset, Hash: to.Hash, Sequence: to.Sequence}, uint64(i))
		if last := p.HashPoints[len(p.HashPoints)-1]; last != to {
			t.Fatalf("cut to %+v, last checkpoint %+v", to, last)
		}
		l.check(t, p, 0, withBatches(HashPointBytes<<p.spacing.doublings, b))
	}
	p.truncate(&Truncate{TP: testTP}, 1000)
	if len(p.HashPoints) != 0 || p.spacing.bytesSince != 0 || p.NextOffset != 0 || p.Hash != 0 || p.Sequence != 0 {
		t.Errorf("cut to nothing: %s", dumpPartition(p))
	}
}

func TestRecoveryChangesTheLastHashPointsSequence(t *testing.T) {
	m := openMachine(t)
	b := makeBatch(batchSpec{size: HashPointBytes, count: 3})
	m.applyOne(AppendCommand(testTP, b))
	m.applyOne(AppendCommand(testTP, b))
	m.applyOne(Control(KindRecover, Recover{Number: 1}))
	r := m.applyOne(AppendCommand(testTP, b))
	c := m.Partitions[testTP].HashPoints
	if len(c) != 3 || c[0].Sequence != 3 || c[1].Sequence != m.item(r).Sequence || c[2].Sequence != 3 {
		t.Errorf("checkpoints %+v, the batch at the second has sequence %d", c, m.item(r).Sequence)
	}
}

// Logs with other bytes have other hash points: copies are compared by them.
func TestHashPointsDependOnTheBytes(t *testing.T) {
	last := func(fill byte) string {
		m := openMachine(t)
		m.send(batchSpec{fill: fill, size: 10})
		for range 4 {
			m.applyOne(AppendCommand(testTP, bigBatch()))
		}
		c := m.Partitions[testTP].HashPoints
		if len(c) == 0 {
			t.Fatal("no checkpoint")
		}
		return fmt.Sprint(c)
	}
	first, again, other := last(1), last(1), last(2)
	if first != again || first == other {
		t.Errorf("checkpoints %s, once more %s, of other bytes %s", first, again, other)
	}
}
