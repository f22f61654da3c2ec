package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm/partlog"
	"lockstep/internal/admin"
)

// partitionsAtOnce is how many partitions are asked about, or compared, at the same time.
const partitionsAtOnce = 4

// log is one broker's log of a partition, read in parallel with the others.
type log struct {
	node   int32
	addr   string
	digest *admin.Digest
	cur    *admin.BatchDigest // nil at the end of the log
	next   int64              // the offset after cur
}

// step advances to the next batch, and checks its offsets and CRC.
func (l *log) step(p *Partition) error {
	b, err := l.digest.Next()
	if errors.Is(err, io.EOF) {
		l.cur = nil
		return nil
	}
	if err != nil {
		return fmt.Errorf("node %d after offset %d: %w", l.node, l.next, err)
	}
	if b.Base < l.next && l.cur != nil || b.Last < b.Base {
		return fmt.Errorf("node %d: batch %d-%d comes after offset %d", l.node, b.Base, b.Last, l.next)
	}
	if !b.OK {
		p.differ(b.Base, "the batch on node %d is damaged: its body does not have the checksum that it names", l.node)
	}
	l.cur = &b
	l.next = b.Last + 1
	return nil
}

// compareAll compares several partitions at a time.
func (r *run) compareAll(ctx context.Context) error {
	r.countTotal()
	return r.forEach(ctx, r.sorted(), logQuery, func(p *Partition, ahead readAhead) error { return r.compare(ctx, p, ahead) })
}

// readLogs reads all replicas of a partition side by side over their common offset range (the overlap), up to the first
// difference. It returns the logs, closed, and why they could not be read.
func (r *run) readLogs(ctx context.Context, p *Partition, ahead readAhead) (logs []*log, unreachable []error, err error) {
	p.Nodes = []int32{}
	p.Batches = 0
	for _, n := range r.replicaNodes(p) {
		d, err := r.openLog(ctx, n, p, ahead)
		if err != nil {
			unreachable = append(unreachable, fmt.Errorf("node %d: %w", n.id, err))
			continue
		}
		defer d.Close()

		logs = append(logs, &log{node: n.id, addr: n.addr, digest: d})
		p.Nodes = append(p.Nodes, n.id)
		p.run.heads[n.id] = d.LogDigest
	}

	switch {
	case len(logs) == 0:
	case !p.bound(logs):
		p.Digest = fmt.Sprintf("%016x", 0)
	case p.run.byRecords():
		err = p.survivors(logs)
	default:
		err = p.overlap(logs)
	}
	return logs, unreachable, err
}

// compareLogs reports whether all logs were readable. If retention overtakes the read, it continues at the new log start.
// That ends, because the end is fixed. checkLogStarts finds a deletion that was not committed.
func (r *run) compareLogs(ctx context.Context, p *Partition, ahead readAhead) bool {
	for {
		logs, failures, err := r.readLogs(ctx, p, ahead)
		switch {
		case errors.Is(err, errStartInsideBatch):
			p.run.flat = true
			continue
		case err != nil && r.overtaken(ctx, p, logs):
			continue
		case err != nil:
			failures = append(failures, err)
		}

		for _, err := range failures {
			p.run.problem("%v", err)
		}
		return len(failures) == 0
	}
}

// overtaken reports whether a broker has deleted what was to be read next.
func (r *run) overtaken(ctx context.Context, p *Partition, logs []*log) bool {
	return slices.ContainsFunc(logs, func(l *log) bool {
		now, err := r.client.LogEnds(ctx, l.addr, p.Topic, p.Partition)
		return err == nil && now.Start > max(l.next, l.digest.Start)
	})
}

// compare sets the result of a partition. It returns an error only if ctx ends.
func (r *run) compare(ctx context.Context, p *Partition, ahead readAhead) error {
	unreadable := !r.compareLogs(ctx, p, ahead)
	p.run.reached(p.run.committed)

	if len(p.run.gaps.anywhere) > 0 && !unreadable && p.Result != Differs && len(p.run.lateWhy) == 0 {
		r.compareKeys(ctx, p)
	}
	for _, n := range slices.Sorted(maps.Keys(p.run.lateWhy)) {
		p.run.problem("node %d is behind: %s", n, p.run.lateWhy[n])
	}
	switch {
	case p.Result == Differs:
	case unreadable:
		p.Result = Unreadable
	case len(p.run.lateWhy) > 0:
		p.Result = Behind
	default:
		p.Result = Identical
	}
	return context.Cause(ctx)
}

// lastMark returns where the comparison ends: the highest log end of a state machine before any log was read.
func (c *comparison) lastMark() int64 { return slices.Max(slices.Collect(maps.Keys(c.marks))) }

// bound sets the overlap: from the highest log start to the lowest log end. It reports whether that has any offset.
func (p *Partition) bound(logs []*log) bool {
	p.Start = 0
	p.End = p.run.lastMark()
	for _, l := range logs {
		p.Start = max(p.Start, l.digest.Start)
		p.End = min(p.End, l.digest.End)
	}

	p.End = max(p.Start, p.End)
	return p.Start < p.End
}

// overlap compares the logs batch by batch.
func (p *Partition) overlap(logs []*log) error {
	for _, l := range logs {
		// If DeleteRecords moved the log start into a batch, the log still begins with
		// the whole batch.
		if err := l.step(p); err != nil {
			return err
		}
		for l.cur != nil && l.cur.Last < p.Start {
			if err := l.step(p); err != nil {
				return err
			}
		}
	}
	if startsInsideBatch(logs, p.Start) {
		return errStartInsideBatch
	}
	var chain partlog.Position
	whole := "" // the hash that the state machines show, if the logs begin at 0
	defer func() { p.Digest = cmp.Or(whole, fmt.Sprintf("%016x", chain.Hash)) }()
	for before := p.run.differences; ; {
		at := lowest(logs, p.End)
		if at == nil {
			break
		}
		here := p.sameBatch(logs, at)
		if p.run.differences > before {
			return nil
		}
		chain = chain.Advance(partlog.Item{Base: at.Base, CRC: at.CRC, Length: at.Length})
		p.Batches++
		if p.Start == 0 {
			whole = at.Hash
		}
		p.run.reached(at.Last + 1)
		for _, l := range here {
			if err := l.step(p); err != nil {
				return err
			}
		}
	}
	return p.complete(logs)
}

// errStartInsideBatch means that the logs must be compared record by record.
var errStartInsideBatch = errors.New("a log begins with the rest of a batch")

// startsInsideBatch reports whether the replicas' first batches end at the same offset but begin at different ones. A power
// failure after DeleteRecords can leave a replica with only the tail of that batch.
func startsInsideBatch(logs []*log, start int64) bool {
	first := logs[0].cur
	return first != nil && first.Base <= start && slices.ContainsFunc(logs, func(l *log) bool {
		return l.cur != nil && l.cur.Base <= start && l.cur.Base != first.Base && l.cur.Last == first.Last
	})
}

// lowest returns the next batch of any log, or nil after the overlap.
func lowest(logs []*log, end int64) *admin.BatchDigest {
	var at *admin.BatchDigest
	for _, l := range logs {
		if l.cur != nil && l.cur.Base < end && (at == nil || l.cur.Base < at.Base) {
			at = l.cur
		}
	}
	return at
}

// sameBatch compares the logs at a batch and returns those that have it.
func (p *Partition) sameBatch(logs []*log, at *admin.BatchDigest) []*log {
	var here []*log
	for _, l := range logs {
		if l.cur != nil && l.cur.Base == at.Base {
			here = append(here, l)
		}
	}
	differs := func(l *log) bool { return !sameBytes(l.cur, here[0].cur) }
	if len(here) < len(logs) || slices.ContainsFunc(here, differs) {
		p.differ(at.Base, "%s", describe(logs))
		return here
	}
	p.compareTxnStatus(at.Base, here)
	p.compareMarks(here)
	return here
}

// sameBytes ignores the transaction status, and the hash if one of the logs does not begin at 0.
func sameBytes(a, b *admin.BatchDigest) bool {
	x := *a
	y := *b
	y.TxnStatus = x.TxnStatus
	if x.Hash == "" || y.Hash == "" {
		x.Hash = ""
		y.Hash = ""
	}
	return x == y
}

// compareMarks compares the log's running hash with that of a node's Raft state machine that ends at this batch.
func (p *Partition) compareMarks(here []*log) {
	m, ok := p.run.marks[here[0].next]
	if !ok {
		return
	}
	p.run.met[here[0].next] = true
	for _, l := range here {
		if l.cur.Hash != "" && l.cur.Hash != m.hash {
			p.differ(l.next, "the broker of node %d has the chain hash %s below it, the state machine of node %d says %s",
				l.node, l.cur.Hash, m.node, m.hash)
			return
		}
	}
}

// complete checks that no log ends early, and that every state machine's end offset is at a batch boundary.
func (p *Partition) complete(logs []*log) error {
	for _, l := range logs {
		if l.cur == nil && l.next < p.End && p.Start < p.End { // a log whose records are all deleted has no batch
			return fmt.Errorf("the log of node %d ends at %d, though its broker said %d", l.node, l.next, l.digest.End)
		}
	}
	for _, end := range slices.Sorted(maps.Keys(p.run.marks)) {
		if end > p.Start && end <= p.End && !p.run.met[end] {
			p.differ(end, "no batch ends there, but the state machine of node %d does", p.run.marks[end].node)
		}
	}
	return nil
}

// describe returns what each log has at a difference.
func describe(logs []*log) string {
	var out []string
	for _, l := range logs {
		if l.cur == nil {
			out = append(out, fmt.Sprintf("node %d has nothing more", l.node))
			continue
		}
		b := l.cur
		out = append(out, fmt.Sprintf("node %d has offsets %d-%d (%d records, %d bytes, crc %08x, chain %s)",
			l.node, b.Base, b.Last, b.Count, b.Length, b.CRC, cmp.Or(b.Hash, "-")))
	}
	return strings.Join(out, "; ")
}
