package repair

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/transport"
)

// Peers gives a Fetcher access to the other nodes. Any goroutine may call the methods.
type Peers interface {
	// Sources returns the nodes that a partition may be copied from, best first. See replicastate.Table.MayCopyFrom.
	Sources(tp fsm.TP) []int32
	// Call sends a request to a node's Serve and returns the response.
	Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error)
}

// CopyBroker is the part of the local broker's API that a Fetcher uses. Any goroutine may call its methods.
type CopyBroker interface {
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error)
	RangeWithTxnStatus(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, f broker.TxnStatuses, err error)
	StableOffset(ctx context.Context, topic string, partition int32) (int64, error)
	DeleteRecords(ctx context.Context, topic string, partition int32, offset int64) (start int64, err error)
}

// CopyConfig configures a Fetcher.
type CopyConfig struct {
	Peers          Peers
	Broker         CopyBroker
	Method         uint8 // Serve is registered under it on every node
	BytesPerSecond int64 // for all copies to this node; 0: no limit
	// Reads and Writes throttle copies in favour of clients. nil: no throttle.
	Reads, Writes *throttle.Gate
	// Memory is the budget for the batches that all copies have fetched and not yet pushed. 0 turns read-ahead off.
	Memory int64
	// Room blocks until the broker's disk has room for bytes. It calls show with the reason for waiting, then with "". nil:
	// there is always room. Any goroutine may call it.
	Room func(ctx context.Context, bytes int64, show func(why string)) error
	// KeyFiles is where comparisons of keys keep their temporary files.
	KeyFiles TempDir
	// Spooled returns the bytes of a partition from an offset on that will be replayed after its copy. nil: none. It must not block.
	Spooled func(tp fsm.TP, from int64) int64
	// Sizes returns the bytes of each partition of a topic on the local broker. If it is nil, sizes are neither served nor requested.
	Sizes func(ctx context.Context, topic uint64) ([]int64, error)
	// RebuildPeers returns how many complete peers a rebuild needs, and whether this node may rebuild a topic from segment files
	// automatically. It waits for the broker's examination. If it is nil, a copy never requests a rebuild. Any goroutine may call
	// it.
	RebuildPeers func(context.Context) (needed int, allowed bool)
	// Alone reports whether this node is the only member with a broker. nil: no. Any goroutine may call it.
	Alone func() bool
	// Others returns the other nodes that should have a replica of a partition. If it is nil, they are unknown. Any goroutine may
	// call it.
	Others func(fsm.TP) (nodes []int32, known bool)
	// Loss returns the data loss that an operator accepted for a partition. nil: none is ever accepted. Any goroutine may call
	// it.
	Loss func(fsm.TP) (fsm.Loss, bool)
	// Forget clears the deduplication state of lost batches (fsm.ForgetLostBatches). It is set with Loss.
	Forget func(context.Context, fsm.Loss) error
	// Lose records a lost range in the catalog. It is set with Loss.
	Lose func(context.Context, fsm.Loss) error
	Self int32
}

const (
	// RequestsAtOnce is how many requests of other nodes are served at the same time.
	RequestsAtOnce = 4

	// maxBufferedBytes is how much a copy may buffer until the next hash point verifies it. In a large partition, hash points are
	// further apart than this. The batches are then appended unverified, and the partition is quarantined if they turn out wrong.
	maxBufferedBytes = 4 << 20

	copyCallTimeout = 30 * time.Second
)

// Fetcher is the replica fetcher. It copies batches from peers when the local broker is behind and the Raft log no longer has them.
type Fetcher struct {
	ctx       context.Context // ends when the node stops
	cfg       CopyConfig
	log       hclog.Logger
	limiter   *rateLimiter
	slots     chan struct{} // one token for each partition being copied
	longSlots chan struct{} // one token for each long copy; see slots.go
	large     chan struct{} // one token for each copy that may get an oversized response
	serving   chan struct{} // one token for each request that is being served
	comparing keyComparisons
	reading   chan struct{} // one token for each read of CompareLog

	mu        sync.Mutex // guards what follows
	runs      map[fsm.TP]*copyRun
	salvaged  map[fsm.TP]*salvaged
	logStarts map[fsm.TP]int64 // the peers' log start offsets, for logs that this process copied
	topics    topicNotes
	total     int64          // bytes received since the start
	ended     int64          // offsets of the copies that ended while others ran, so that the percentage does not fall
	byteRate  progress.Meter // of received bytes
	costRate  progress.Meter // of pushed batches, by throttle.Cost
	read      sample         // of all responses since the fetcher was last idle
}

// topicNotes is the state that the copies of a topic's partitions share, by topic id.
type topicNotes struct {
	sizes           map[uint64]*topicSizes
	rebuildBackoffs map[uint64]rebuildBackoff
}

// NewFetcher returns a Fetcher that serves other nodes until ctx ends.
func NewFetcher(ctx context.Context, cfg CopyConfig, log hclog.Logger) *Fetcher {
	return &Fetcher{ctx: ctx, cfg: cfg, log: log, limiter: &rateLimiter{rate: cfg.BytesPerSecond, gate: cfg.Reads},
		slots: make(chan struct{}, cfg.maxCopies()), longSlots: make(chan struct{}, cfg.maxLongCopies()), large: make(chan struct{}, maxLargeFetches),
		serving: make(chan struct{}, RequestsAtOnce), comparing: newKeyComparisons(), reading: make(chan struct{}, comparedAtOnce),
		runs: make(map[fsm.TP]*copyRun), logStarts: make(map[fsm.TP]int64), salvaged: make(map[fsm.TP]*salvaged),
		topics: topicNotes{sizes: make(map[uint64]*topicSizes), rebuildBackoffs: make(map[uint64]rebuildBackoff)}}
}

// errRetry means that the copy must begin again.
var errRetry = errors.New("the copy begins again")

// Fill calls push for every batch of a partition in [from, want.NextOffset), in order, with the base offset and the bytes that a
// peer's broker has. It verifies the batches against the hashes in want. last is the last batch on the local broker, with or
// without its records, or nil if there is none to compare. If a peer fails, lags or has a wrong log, Fill tries the others until
// ctx ends. It returns a QuarantineError if the local broker's log is wrong.
func (f *Fetcher) Fill(ctx context.Context, p CopyTarget, from int64, last kafkawire.Batch, want *fsm.Partition, push func(base int64, b kafkawire.Batch) error) error {
	whole := !p.Compacted()
	r := &copyRun{fetcher: f, p: p, want: want}
	err := r.fill(ctx, from, last, push)
	if _, wrong := errors.AsType[*QuarantineError](err); wrong && whole && p.Compacted() {
		return fmt.Errorf("compaction was turned on during the copy: %w", errRetry) // gaps were mistaken for damage
	}
	return err
}

func (r *copyRun) fill(ctx context.Context, from int64, last kafkawire.Batch, push func(base int64, b kafkawire.Batch) error) error {
	c := r.fetcher
	p := r.p
	want := r.want
	flat := last != nil && partlog.Of(last).ByCopyProducer()
	if flat || last != nil && partlog.LastOffset(last)+1 != from {
		last = nil // generated locally, so no peer has it to compare
	}
	r.last = WithoutRecords(last)
	r.failed = make(map[int32]bool)
	r.push = r.throttledPush(ctx, push)
	if from == 0 {
		c.ForgetLogStart(p.TP())
	}
	r.register(from)
	defer r.unregister()
	defer c.forgetSalvage(p.TP())
	if err := r.anchor(ctx, partlog.Position{Offset: from, Flat: flat}); err != nil {
		return err
	}
	backoff := minCopyPause
	for r.at.Offset < want.NextOffset {
		before := r.at.Offset
		problem, err := r.tryPeers(ctx)
		if err == nil && r.at.Offset < want.NextOffset {
			err = r.withoutPeers(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case r.at.Offset >= want.NextOffset:
			return nil
		case r.at.Offset > before:
			backoff = minCopyPause
		}
		r.showPeer(-1, problem)
		p.ShowCopyError(problem)
		if !watch.Pause(ctx, backoff) {
			return context.Cause(ctx)
		}
		backoff = min(2*backoff, maxCopyPause)
	}
	return nil
}

const (
	minCopyPause = 100 * time.Millisecond
	maxCopyPause = 5 * time.Second
)

// errUndecided means that a peer's log differs from the local broker's, and that it is unknown
// which of them is right.
var errUndecided = errors.New("the peer's log is not what the local broker holds")

// badPeerLog says how a peer's log differs from the committed log.
type badPeerLog struct{ reason string }

func (b *badPeerLog) Error() string { return b.reason }

func badPeerLogf(format string, args ...any) error { return &badPeerLog{fmt.Sprintf(format, args...)} }

const noCompletePeer = "no other node reports a complete replica of the partition"

// tryPeers asks each complete peer once, until everything is copied. If no peer had everything,
// problem says why. An error ends the copy.
func (r *copyRun) tryPeers(ctx context.Context) (problem string, err error) {
	problem = noCompletePeer
	asked := 0
	against := 0
	gaps := 0
	for _, node := range r.p.Trust().preferredFirst(r.fetcher.sources(r.p.TP())) {
		if ctx.Err() != nil || r.at.Offset >= r.want.NextOffset {
			return "", nil
		}
		before := r.at.Offset
		err := r.copyFrom(ctx, node)
		for errors.Is(err, errLong) {
			r.showPeer(-1, "")
			err = r.copyFrom(ctx, node)
		}
		var quarantine *QuarantineError
		var bad *badPeerLog
		var pushed *pushError
		switch {
		case err == nil:
			return "", nil
		case errors.As(err, &pushed):
			return "", pushed.err
		case errors.As(err, &quarantine):
			return "", err
		case ctx.Err() != nil:
			return "", nil
		case errors.As(err, &bad):
			r.fetcher.log.Warn("a peer's broker does not hold what was committed: copying from another one",
				"topic", r.p.Topic(), "partition", r.p.TP().Partition, "node", node, "reason", bad.reason)
		case errors.Is(err, errUndecided):
			against++
		case errors.Is(err, errGap):
			gaps++
		}
		if !errors.Is(err, errStartsLater) {
			r.failed[node] = true
		}
		asked++
		problem = fmt.Sprintf("node %d: %v", node, err)
		if r.at.Offset > before { // the peer's log continued the local one
			against = -1
			gaps = -1
		}
	}
	if asked > 0 && against == asked {
		return "", Quarantinef("no other node's broker has the same log as this broker below offset %d", r.at.Offset)
	}
	if asked > 0 && gaps == asked {
		return "", r.outdated()
	}
	return problem, nil
}

// pushError wraps a local failure, such as one of push, so that it is not blamed on the peer.
type pushError struct{ err error }

func (e *pushError) Error() string { return e.err.Error() }

// copyFrom waits for a slot, then copies from one node.
func (r *copyRun) copyFrom(ctx context.Context, node int32) error {
	r.p.ShowCopyError("")
	r.learnSize(ctx, node)
	slot, err := r.takeSlot(ctx)
	if err != nil {
		return err
	}
	defer slot.release()

	r.fetcher.forgetSalvage(r.p.TP())
	r.showPeer(node, "")
	r.p.Trust().noteSource(node)
	if err := r.compareLast(ctx, node); err != nil {
		return err
	}
	s := &peerCopy{r: r, node: node, at: r.at, nextAsk: r.at.Offset, open: make(openWriters)}
	return s.run(ctx, slot)
}

// ask requests batches from a node, from an offset on. It waits as long as the rate limit
// requires.
func (r *copyRun) ask(ctx context.Context, node int32, from int64, most int32) (copyResponse, error) {
	response, err := r.fetcher.ask(ctx, node, copyRequest{tp: r.p.TP(), from: from, max: most})
	if err != nil {
		return copyResponse{}, err
	}
	return response, r.received(ctx, &response)
}

// received applies the rate limit to a response, and records whether the peer's log may have offset gaps.
func (r *copyRun) received(ctx context.Context, response *copyResponse) error {
	size := copyResponseLen + len(response.batches)
	r.showBytes(size)
	if err := r.fetcher.limiter.take(ctx, int64(size)); err != nil {
		return err
	}
	if response.status.hasGaps() {
		return r.p.AllowGaps(response.status == copyGaps)
	}
	return nil
}

// ask sends one request to a node. It returns an error if the node does not serve the partition.
func (f *Fetcher) ask(ctx context.Context, node int32, req copyRequest) (copyResponse, error) {
	ctx, cancel := transport.WithIdleTimeout(ctx, copyCallTimeout)
	defer cancel()
	raw, err := f.cfg.Peers.Call(ctx, node, f.cfg.Method, req.encode())
	if err != nil {
		return copyResponse{}, fmt.Errorf("ask for the log from offset %d: %w", req.from, err)
	}
	response, err := decodeCopyResponse(raw)
	if err == nil {
		err = response.refusal(req)
	}
	if err != nil {
		return copyResponse{}, err
	}
	return response, nil
}

// refusal returns an error unless the node serves the partition.
func (r *copyResponse) refusal(req copyRequest) error {
	switch {
	case r.status == copyBelowStart && r.start <= req.from:
		return fmt.Errorf("%w: offset %d is not below the log start %d", errCopyMessage, req.from, r.start)
	case r.status == copyNotReady:
		return errors.New("the partition is not ready on that node")
	case r.status == copyUnknown:
		return errors.New("the partition is unknown to that node")
	}
	return nil
}
