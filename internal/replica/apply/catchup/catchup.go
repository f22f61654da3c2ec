// Package catchup reads a partition's committed batches for a lane that is behind the feeder of package apply.
//
// A Reader hands the lane every batch from a Position on, in order and without a gap, until the lane can take batches from the feeder
// again. The lane does not know where a batch came from. There are three sources:
//
//   - The Raft log has the batches after the checkpoint (raftlog.go).
//   - The spool may have the newest batches before the checkpoint (spool.go).
//   - Other nodes' brokers have all earlier batches (peers.go). Package repair fetches them, and checks them against the committed
//     hashes. A source outside data_dir needs the same checks, so it belongs behind repair.Fetcher.Fill.
//
// Reader.readBelowCheckpoint chooses between the last two. The broker may instead load the batches before the checkpoint from segment
// files (package loading). The lane then runs no Reader until that has ended.
package catchup

import (
	"context"
	"errors"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/logindex"
	"lockstep/internal/replica/apply/spool"
	"lockstep/internal/replica/repair"
	"lockstep/kafkawire"
)

// ErrSuperseded ends a Reader whose lane has started another one, or wants no more batches.
var ErrSuperseded = errors.New("superseded")

var errTrimmed = errors.New("the entry is not in the log any more")

// Lane takes the batches. Its methods return ErrSuperseded if the Reader must end.
type Lane interface {
	// AwaitRoom waits until the lane's queue has room.
	AwaitRoom(ctx context.Context) error
	// Push queues a batch. It waits for room.
	Push(ctx context.Context, it backlog.Item) error
	// AwaitMemory waits until the batch that was just pushed fits in the Raft group's memory limit, or has reached the broker. A
	// source calls it before it lets the next lane read. An empty queue always accepts one batch, so thousands of lanes could
	// otherwise exceed the limit by one batch each.
	AwaitMemory(ctx context.Context) error

	// NoteRefilled counts bytes that the broker had lost or never had.
	NoteRefilled(bytes int)
	// Throttle waits until a batch of the Raft log may be given again to a broker that has lost it.
	Throttle(ctx context.Context, it *partlog.Item) error

	// Rejoin lets the lane take batches from the feeder again, if the partition has none after the Raft entry at index after.
	Rejoin(after uint64) (bool, error)
	// SkipToCheckpoint returns where to continue after the Raft log was trimmed past a position, as the error trimmed says.
	SkipToCheckpoint(at *Position, trimmed error) (*Position, error)
}

// Log is the Raft log. Gone reports whether an error means that the log no longer has an entry.
type Log interface {
	logindex.Log
	Gone(err error) bool
}

// Sources are what a Raft group keeps in data_dir.
type Sources struct {
	Log   Log
	Index *logindex.Index // locates each partition's batches in the entries that the feeder has dispatched
	Spool *spool.Spool

	// Lanes take turns to read. The spool has its own turns, so that its throttled reads do not delay other topics.
	LogReads, SpoolReads *backlog.Reads
}

// Peers are the other nodes' brokers. repair.Fetcher describes the methods.
type Peers interface {
	Fill(ctx context.Context, p repair.CopyTarget, from int64, last kafkawire.Batch, want *fsm.Partition, push func(base int64, b kafkawire.Batch) error) error
	BeginReplay(p repair.CopyTarget, from int64, want *fsm.Partition) *repair.Replay
}

// Reader reads one partition for one lane.
type Reader struct {
	*Sources
	Peers   Peers
	Lane    Lane
	Replica repair.CopyTarget
	Logger  hclog.Logger
}

// Run pushes everything from a position on. It returns nil when the lane has rejoined the feeder.
func (r *Reader) Run(ctx context.Context, at *Position) error {
	for {
		if err := r.readBelowCheckpoint(ctx, at); err != nil {
			return err
		}
		err := r.readRaftLog(ctx, at)
		if !errors.Is(err, errTrimmed) {
			return err
		}
		if at, err = r.Lane.SkipToCheckpoint(at, err); err != nil {
			return err
		}
	}
}

// readBelowCheckpoint pushes the batches from at.Next up to at.End. It reads them from the spool where it can, and asks peers only for
// batches that precede the spool or were in a damaged file. The range to copy from peers therefore does not grow while producers
// write.
func (r *Reader) readBelowCheckpoint(ctx context.Context, at *Position) error {
	if at.Next >= at.End() {
		return nil
	}

	tp := r.Replica.TP()
	for from := at.Next; from < at.End(); from = r.Spool.NextFile(tp, max(from, at.Next)) {
		spooled, err := r.Spool.Read(from, at.State)
		if errors.Is(err, spool.ErrNotSpooled) {
			break
		}

		if err == nil {
			err = r.readSpool(ctx, at, spooled)
			if !errors.Is(err, errSpoolUnusable) {
				return err
			}
		}
		r.Logger.Warn("copying spooled batches from a peer instead", "topic", r.Replica.Topic(), "partition", tp.Partition, "reason", err)
	}
	return r.copyFromPeers(ctx, at, at.State)
}
