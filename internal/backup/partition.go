package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// runsPerPointBits leaves room for more runs than a partition can begin for each point.
const runsPerPointBits = 16

// readTimeout bounds one read of a broker.
const readTimeout = 5 * time.Second

var (
	errBehind = errors.New("its broker does not have the newest records yet")
	// errDeletedBeforeRead makes a point incomplete: its consumer offsets predate the deletion, so a consumer would miss records.
	errDeletedBeforeRead = errors.New("records were deleted before they could be stored")
	errNoSource          = errors.New("no node that serves it responds")
)

// hashMismatch records that a partition's batches did not match the committed hash.
type hashMismatch struct {
	node    int32 // the node that served the last batch
	count   int
	retryAt time.Time // the partition is skipped until then, to avoid uploading it over and over
}

// beginPartition updates a partition's bounds from the cluster's state, and returns how many offsets must be read.
func (p *pointWriter) beginPartition(at format.TP) int64 {
	part, known := p.state.Partitions[at]
	defer func() { p.state.Partitions[at] = part }()
	log, hasLog := p.c.logs[fsm.TP(at)]
	if !known && p.g.progress.state.Excluded[p.state.Topics[at.Topic].Name] {
		// The generation may have runs from before the topic was left out, and no longer knows which of their transactions aborted.
		part.Run = uint64(p.g.last.Number) << runsPerPointBits
	}
	part.FullyStored = false
	if !hasLog {
		return 0
	}
	p.g.purges.observe(at.Topic, part, log.Start)
	if !known || part.StoredEnd > log.End || part.StoredEnd == log.End && part.HasHash && part.Hash != log.Hash {
		part.Start = log.Start
		part = p.restart(at, part)
	}
	part.End = log.End
	part.ReservedEnd = log.ReservedEnd
	p.advanceStart(&part, log.Start)
	if part.StoredEnd == part.End {
		p.markFullyStored(at, &part)
	}
	return part.End - part.StoredEnd
}

// restart begins a new run (see format.Partition): it uploads the partition again from the log start, and supersedes its stored batches.
func (p *pointWriter) restart(at format.TP, old format.Partition) format.Partition {
	if old.Run > 0 {
		maps.DeleteFunc(p.state.UncommittedTxns, func(t format.Transaction, _ format.UncommittedTxn) bool { return t.TP == at })
	}
	delete(p.rereads, at)
	return format.Partition{Start: old.Start, End: old.End, ReservedEnd: old.ReservedEnd, Run: old.Run + 1, StoredEnd: old.Start, HasHash: old.Start == 0}
}

// advanceStart advances the log start, and counts the offsets that retention deleted before they were backed up.
func (p *pointWriter) advanceStart(part *format.Partition, start int64) {
	part.Start = min(max(part.Start, start), part.End)
	if part.StoredEnd >= part.Start {
		return
	}
	if part.WasFullyStored {
		p.missedOffsets += part.Start - part.StoredEnd
	}
	part.StoredEnd = part.Start
	part.Hash = 0
	part.HasHash = false
}

func (p *pointWriter) markFullyStored(at format.TP, part *format.Partition) {
	part.FullyStored = true
	part.WasFullyStored = true
	part.Hash = p.c.logs[fsm.TP(at)].Hash
	part.HasHash = true
	delete(p.rereads, at)
	delete(p.g.mismatches, at)
}

// readPartition reads a partition to its end, or until the point's deadline. readErr comes from the brokers, err from the store.
func (p *pointWriter) readPartition(ctx context.Context, at format.TP, lastTry bool) (readErr, err error) {
	if w := p.g.mismatches[at]; time.Now().Before(w.retryAt) {
		return mismatchError(w.node), nil
	}
	for part := p.state.Partitions[at]; part.StoredEnd < part.End; part = p.state.Partitions[at] {
		if time.Now().After(p.deadline) {
			p.hasMoreToRead = true
			return nil, nil
		}
		began := time.Now()
		node, s, readErr := p.readAny(ctx, at, part, lastTry)
		answeredIn := time.Since(began)
		if readErr == nil {
			readErr = p.addStretch(ctx, at, node, &s)
		}
		if readErr != nil {
			return readErr, context.Cause(ctx)
		}
		if p.state.Partitions[at].StoredEnd >= part.End {
			p.extendDeadline(answeredIn)
		}
		if p.u.writer.Len() >= p.u.cfg.objectBytes {
			if err := p.store(ctx); err != nil {
				return nil, err
			}
		}
		// Only the backlog is throttled. Otherwise a full copy would never catch up with faster producers.
		if p.u.cfg.BytesPerSecond > 0 && part.StoredEnd < p.g.backlogEnds[at] {
			p.throttle(ctx, len(s.Batches))
		}
	}
	return nil, nil
}

// readAny returns the next batches from the first node that can serve them.
func (p *pointWriter) readAny(ctx context.Context, at format.TP, part format.Partition, lastTry bool) (node int32, s repair.Stretch, err error) {
	nodes := p.u.cluster.Sources(fsm.TP(at))
	if i := slices.Index(nodes, p.g.mismatches[at].node); i >= 0 {
		nodes = slices.Concat(nodes[i+1:], nodes[:i+1])
	}
	if r, pinned := p.rereads[at]; pinned && lastTry {
		nodes = append([]int32{r.node}, nodes...)
	} else if pinned { // reading from another node would restart the reread
		nodes = []int32{r.node}
	}
	err = errNoSource
	for _, node := range nodes {
		if p.timedOut[node] {
			continue
		}
		s, nodeErr := p.read(ctx, node, at, part.StoredEnd)
		switch {
		case nodeErr != nil:
		case len(s.Batches) == 0 && s.Start > part.StoredEnd:
			err = errDeletedBeforeRead
			continue
		case len(s.Batches) == 0 && s.End < part.End:
			nodeErr = errBehind
		default:
			return node, s, nil
		}
		if !errors.Is(err, errDeletedBeforeRead) {
			err = fmt.Errorf("node %d: %w", node, nodeErr)
		}
	}
	return 0, s, err
}

func (p *pointWriter) read(ctx context.Context, node int32, at format.TP, from int64) (repair.Stretch, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	s, err := p.u.cluster.Read(ctx, node, fsm.TP(at), from)
	p.timedOut[node] = ctx.Err() != nil
	return s, err
}

// addStretch adds consecutive batches to the object. At the end of the partition it checks the hash.
func (p *pointWriter) addStretch(ctx context.Context, at format.TP, node int32, s *repair.Stretch) (err error) {
	part := p.state.Partitions[at]
	log := p.c.logs[fsm.TP(at)]
	defer func() { p.state.Partitions[at] = part }()
	if s.Gaps && !p.pinSource(at, &part, node) {
		return nil
	}
	if err := p.addBatches(at, &part, s); err != nil {
		p.g.mismatches[at] = hashMismatch{node: node, count: p.g.mismatches[at].count}
		return fmt.Errorf("node %d: %w", node, err)
	}
	switch hashMatches := part.HasHash && part.Hash == log.Hash; {
	case part.StoredEnd < part.End:
	case hashMatches, !part.HasHash && !s.Gaps:
		p.markFullyStored(at, &part)
	case s.Gaps:
		return p.checkCompacted(ctx, at, &part)
	default:
		times := p.g.mismatches[at].count + 1
		p.g.mismatches[at] = hashMismatch{node, times, time.Now().Add(min(time.Hour, time.Second<<min(times, 12)-2*time.Second))}
		part = p.restart(at, part)
		return mismatchError(node)
	}
	return nil
}

func mismatchError(node int32) error {
	return fmt.Errorf("the batches of node %d are not those that were committed: run lockstep verify", node)
}

// addBatches adds batches to the object, except transaction markers, fillers (placeholders for empty offsets) and aborted batches.
func (p *pointWriter) addBatches(at format.TP, part *format.Partition, s *repair.Stretch) (err error) {
	log := p.c.logs[fsm.TP(at)]
	keptBatches := s.Batches[:0]
	newestMs := int64(0) // filters in place
	defer func() {
		if len(keptBatches) > 0 {
			p.u.writer.Add(at, part.Run, keptBatches, newestMs)
		}
	}()
	if len(s.Batches) == 0 {
		return skipOffsetGap(part, part.End, s.Gaps || part.End <= log.UnhashedBelow)
	}
	for b, err := range kafkawire.Batches(s.Batches) {
		if part.StoredEnd >= part.End {
			break
		}
		if err != nil {
			return err
		}
		it, err := partlog.Read(at.Topic, b)
		if err != nil {
			return err
		}
		status := s.TxnStatuses.Of(b)
		if status == broker.Open && it.Base < log.UnhashedBelow {
			return fmt.Errorf("the transaction at offset %d is still open on that broker", it.Base)
		}
		if err := advance(part, it, log, s.Gaps); err != nil || it.Base >= part.End {
			return err
		}
		p.addToRereadCount(at, b)
		keep := it.Kind != partlog.Marker && !b.IsFiller() && b.Count() > 0 && status != broker.Aborted
		if partlog.OfTransaction(b) && it.Base >= log.UnhashedBelow {
			p.trackTransaction(at, it, keep, status)
		}
		if keep {
			newestMs = max(newestMs, b.MaxTimestamp())
			keptBatches = append(keptBatches, b...)
		}
	}
	return nil
}

// advance moves a partition's StoredEnd and hash past a batch or marker.
func advance(part *format.Partition, it partlog.Item, log Log, offsetGaps bool) error {
	switch {
	case it.End() <= part.StoredEnd:
		return fmt.Errorf("got the batch at offset %d in response to a read from offset %d", it.Base, part.StoredEnd)
	case it.Base < part.End && it.End() > part.End && it.Kind != partlog.Filler:
		return fmt.Errorf("the batch at offset %d extends beyond the log end offset %d", it.Base, part.End) // as after a truncation
	case it.Base > part.StoredEnd:
		if err := skipOffsetGap(part, min(it.Base, part.End), offsetGaps || it.Base <= log.UnhashedBelow); err != nil || part.StoredEnd == part.End {
			return err
		}
	}
	if !part.HasHash && !offsetGaps && it.Base == log.FirstHashOffset && it.Base > 0 {
		part.Hash = log.FirstHash
		part.HasHash = true
	}
	part.Hash = partlog.Position{Offset: it.Base, Hash: part.Hash}.Advance(it).Hash
	if !part.HasHash || !it.Kind.Committed() || it.ByCopyProducer() || it.Base < log.UnhashedBelow {
		part.Hash = 0
		part.HasHash = false
	}
	part.StoredEnd = min(it.End(), part.End)
	return nil
}

func skipOffsetGap(part *format.Partition, to int64, allowed bool) error {
	if !allowed {
		return fmt.Errorf("there is nothing at offset %d", part.StoredEnd)
	}
	part.StoredEnd = to
	part.Hash = 0
	part.HasHash = false
	return nil
}
