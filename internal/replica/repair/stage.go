package repair

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// A copy writes either to the broker, by Produce, or to segment files that the broker loads afterwards. It reads and verifies in
// the same way for both destinations. A segment file accepts a batch at any offset, so most gaps in it need no fillers.

// StagedLog is a partition's segment files before the broker has them. staging.Log describes the methods.
type StagedLog interface {
	End() int64
	Last() kafkawire.Batch
	StartAt(offset int64) error
	Append(base int64, head [kafkawire.BatchHeaderLen]byte, body []byte) error
	Read(from, to int64, maxBytes int32) ([]byte, error)
	Reset() error
}

// errOvertaken means that the peer has deleted all that was staged so far.
var errOvertaken = errors.New("the peer's log starts above the staged files")

// maxWrongLogs is how often a copy begins again because its staged files turned out wrong.
const maxWrongLogs = 3

// Stage is like Fill, but appends to segment files, up to the log end offset of want. No client has read the files, so wrong files
// are copied again instead of being quarantined. After maxWrongLogs attempts they stay empty, and the copy by Produce reports the
// problem.
func (f *Fetcher) Stage(ctx context.Context, p CopyTarget, want *fsm.Partition, files StagedLog) error {
	for wrongLogs := 0; wrongLogs < maxWrongLogs; {
		err := f.stageOnce(ctx, p, want, files)
		if ctx.Err() != nil { // its cause may be a QuarantineError, which says nothing of the files
			return err
		}

		if wrong, is := errors.AsType[*QuarantineError](err); is {
			f.log.Info("the staged segment files do not lead to the committed log: their copy begins again",
				"topic", p.Topic(), "partition", p.TP().Partition, "reason", wrong.Reason)
			wrongLogs++
		} else if !errors.Is(err, errOvertaken) {
			return err
		}

		if err := files.Reset(); err != nil {
			return err
		}
	}
	return nil
}

func (f *Fetcher) stageOnce(ctx context.Context, p CopyTarget, want *fsm.Partition, files StagedLog) error {
	last := files.Last()
	switch {
	case last == nil && files.End() > 0: // only the log start was written
		return errOvertaken
	case files.End() >= want.NextOffset:
		return nil
	}

	r := &copyRun{fetcher: f, p: p, want: want, files: &stagedFiles{StagedLog: files, begun: last != nil}}
	return r.fill(ctx, files.End(), last, r.files.push)
}

// withoutPeers is called after a round in which no peer could complete the copy. The extent of a loss depends on what the broker
// has, so staged batches must be loaded first. Files without any batch are treated like an empty broker.
func (r *copyRun) withoutPeers(ctx context.Context) error {
	switch {
	case r.files == nil:
	case r.files.begun:
		return nil
	case r.at.Offset > 0: // it has only skipped to a peer's log start
		r.hashPoint = partlog.HashPoint{}
		r.proved = false
		if err := r.anchor(ctx, partlog.Position{}); err != nil {
			return err
		}
	}
	return r.fillAcceptedLoss(ctx)
}

// stagedFiles is the destination of one copyRun.
type stagedFiles struct {
	StagedLog
	begun bool  // they have a batch
	start int64 // the log start offset, until then
}

func (f *stagedFiles) push(base int64, b kafkawire.Batch) error {
	if !f.begun {
		if err := f.StartAt(min(f.start, base)); err != nil {
			return err
		}
		f.begun = true
	}

	return f.Append(base, [kafkawire.BatchHeaderLen]byte(b), b[kafkawire.BatchHeaderLen:])
}

// readSome returns at least one batch, or an error.
func (f *stagedFiles) readSome(from, to int64) ([]byte, error) {
	raw, err := f.Read(from, to, copyBytes)
	if err == nil && len(raw) == 0 {
		return nil, Quarantinef("the staged files hold nothing at offset %d", from)
	}
	return raw, err
}

// skip advances past the offsets of a gap that need no filler, and returns the rest of the gap. In segment files, no filler is
// needed below the log start offset, or anywhere in a compacted log. Other logs must have no gaps, because the scrub treats a gap
// as a missing batch.
func (pc *peerCopy) skip(run partlog.Run) partlog.Run {
	f := pc.r.files
	to := run.From.Offset
	if f == nil {
		return run
	}

	if !f.begun && len(pc.buffered) == 0 {
		f.start = max(pc.start, pc.r.want.LogStart)
		to = f.start
	}
	if pc.r.p.Gaps().Anywhere {
		to = run.To
	}

	// The broker learns the log end offset and the applier's sequence from the last batch, so the last offset keeps its filler.
	to = min(to, run.To, pc.r.want.NextOffset-1)
	if to > run.From.Offset {
		run = run.Rest(to)
		pc.at = logPoint{Position: run.From}
	}
	return run
}

// destination says what the copy's batches may look like.
func (pc *peerCopy) destination() partlog.Destination {
	return partlog.Destination{LogAppendTime: pc.r.p.UsesLogAppendTime(), Gaps: pc.r.files != nil && pc.r.p.Gaps().Anywhere}
}

// takesCleaned reports whether the destination takes a batch from which the cleaner has removed records. Produce does not.
func (pc *peerCopy) takesCleaned(it partlog.Item) bool {
	return pc.r.files != nil && it.Batch.Count() > 0
}
