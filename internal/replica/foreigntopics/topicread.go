package foreigntopics

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// partitionsAtOnce is how many partitions of a topic are read at the same time.
const partitionsAtOnce = 4

var (
	errChanged = errors.New("the log is not the one that was read before")
	errProblem = errors.New("the batch cannot be adopted")
)

// topicRead is one read of a topic's logs. Where it can, it continues an earlier one.
type topicRead struct {
	s         *Scanner
	info      broker.TopicInfo
	topic     uint64
	compacted bool

	earlier map[int32]*scannedLog
	sizes   map[int32]int64
}

// all reads each partition up to the end that it has now. After an error it returns what it has read; other scans are nil.
func (t *topicRead) all(ctx context.Context) ([]*partitionScan, error) {
	starts, ends, err := t.s.b.LogEnds(ctx, t.info.Name, t.info.Partitions)
	if err != nil {
		return nil, fmt.Errorf("read the log end offsets: %w", err)
	}

	t.earlier = t.s.prescan.logs(t.info, t.topic)
	if t.earlier != nil && !t.compacted && t.s.prescan.sizes != nil {
		// Read the sizes after the log ends, so that they cover everything that is scanned. Some brokers do not report sizes, or
		// not to every user.
		t.sizes, _ = t.s.prescan.sizes.LogSizes(ctx, t.info.Name, t.info.Partitions)
	}

	read := make([]*partitionScan, t.info.Partitions)
	readers, reading := errgroup.WithContext(ctx)
	readers.SetLimit(partitionsAtOnce)
	for n := range t.info.Partitions {
		readers.Go(func() (err error) {
			read[n], err = t.partition(reading, n, ForeignPartition{Start: starts[n], End: ends[n]})
			return err
		})
	}
	return read, readers.Wait()
}

// partition reads one log. If retention overtakes it, it goes on at the new log start.
func (t *topicRead) partition(ctx context.Context, n int32, log ForeignPartition) (*partitionScan, error) {
	for earlier := t.earlier[n]; ; {
		r, err := t.continued(ctx, n, log, earlier)
		if !errors.Is(err, broker.ErrNoBatch) && !errors.Is(err, errChanged) {
			return r, err
		}

		start, _, startErr := t.s.b.LogEnd(ctx, t.info.Name, n)
		switch {
		case startErr != nil:
			return nil, fmt.Errorf("read the log start offset: %w", startErr)
		case start > log.Start:
			log.Start = start
			log.End = max(start, log.End)
		case errors.Is(err, errChanged):
			earlier = nil
		default:
			return nil, err
		}
	}
}

// continued reads a log from the newest mark whose batch is still in the log, or else from the log start offset. A broker
// truncates only the end of a log, so everything before that batch is unchanged.
func (t *topicRead) continued(ctx context.Context, n int32, log ForeignPartition, earlier *scannedLog) (*partitionScan, error) {
	var marks []mark
	if earlier != nil && earlier.Compacted == t.compacted && earlier.From <= log.Start {
		marks = earlier.Marks
	}

	for i, m := range slices.Backward(marks) {
		if m.Last < log.Start || m.Last >= log.End {
			continue
		}

		r := t.newScan(log)
		found := false
		r.rewindTo(earlier, i)
		err := t.read(ctx, n, r, m.Last, func(b kafkawire.Batch) bool {
			found = m.is(b) || t.onlyCleaned(n, earlier, b)
			return found
		})
		switch {
		case found && err == nil:
			return r, t.compareSize(n, r)
		case found:
			return r, err
		case err != nil && !errors.Is(err, errChanged):
			return nil, err
		}
	}

	r := t.newScan(log)
	if t.s.restored.Loaded {
		r.pos = max(log.Start, log.End-1)
	}
	if err := t.read(ctx, n, r, r.pos, nil); err != nil {
		return r, err
	}
	return r, t.compareSize(n, r)
}

func (t *topicRead) newScan(log ForeignPartition) *partitionScan {
	return &partitionScan{topic: t.topic, compacted: t.compacted, p: fsm.AdoptedPartition{Start: log.Start, End: log.End}, pos: log.Start,
		ofRestore: t.s.ofRestore, trail: trail{From: log.Start}}
}

// onlyCleaned reports whether the log cleaner, rather than a truncation, explains why b is found in place of a marked batch. A
// truncation requires a restart. If restarts bump this broker's leader epochs, a batch with an old epoch proves that nothing below
// it was truncated.
func (t *topicRead) onlyCleaned(n int32, earlier *scannedLog, b kafkawire.Batch) bool {
	sameTopic := t.info.UUID != [16]byte{}
	raised := leaderEpoch(t.info, n) > earlier.LeaderEpoch
	oldEpoch := epochOf(b) >= 0 && epochOf(b) <= earlier.LeaderEpoch
	return t.compacted && sameTopic && raised && oldEpoch
}

func leaderEpoch(info broker.TopicInfo, n int32) int32 {
	if int(n) >= len(info.Epochs) {
		return -1
	}
	return info.Epochs[n]
}

// compareSize returns errChanged if the log has lost bytes between its start and end offsets, for example because the topic was
// compacted for a while.
func (t *topicRead) compareSize(n int32, r *partitionScan) error {
	size, known := t.sizes[n]
	if !known {
		return nil
	}

	fitted := r.trail.SizeFits
	r.trail.SizeFits = size >= r.leastSize()
	if fitted && !r.trail.SizeFits {
		return errChanged
	}
	return nil
}

// read gives a scan the batches from an offset on. If admits is set and refuses the first one, it returns errChanged.
func (t *topicRead) read(ctx context.Context, n int32, r *partitionScan, from int64, admits func(kafkawire.Batch) bool) (err error) {
	take := func(raw []byte) error {
		t.s.prescan.read.Add(int64(len(raw)))
		if admits != nil {
			b, _, err := kafkawire.ParseBatch(raw)
			if err != nil || !admits(b) {
				return errChanged
			}
			admits = nil
		}

		r.problem = r.take(raw)
		if r.problem != "" {
			return errProblem
		}
		return ctx.Err()
	}
	if from < r.p.End {
		err = t.s.b.Batches(ctx, t.info.Name, n, from, r.p.End, take)
	}
	if err != nil && !errors.Is(err, errProblem) {
		return fmt.Errorf("read partition %d: %w", n, err)
	}

	if !r.compacted && r.problem == "" {
		if r.pos != r.p.End {
			r.problem = fmt.Sprintf("has nothing between offsets %d and %d", r.pos, r.p.End)
		}
		r.addHashPoint()
	}
	return nil
}
