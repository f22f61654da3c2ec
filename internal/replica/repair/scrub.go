package repair

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/sys/watch"
)

// The scrub reads the local broker's logs in the background and compares them with the committed logs. It must never report a
// false positive, while appends continue, logs are deleted from the front, topics come and go and the broker restarts. A lane is
// a partition's append queue, and the feeder reads the Raft log for the lanes. Each step reads in this order:
//
//  1. The lane's view: whether it serves, since when, and the number of truncations.
//  2. The feeder's state machine: the log end N, and the hashes below it.
//  3. The lane's acked offset A. The broker acknowledged everything below T = min(N, A), and
//     the lane compared it while it served as in 1.
//  4. The broker's log start and log end E. A log only grows while a lane stays connected.
//     If E < T, the broker lost acknowledged batches. The lane must reconnect and append
//     them again.
//  5. The state machine again, with its log end N'. A lane gets a batch only after the
//     feeder's state machine applied its entry, so this process sent nothing above N'. If E >
//     N' and the last batch has another producer id, another program wrote it. If it has the
//     applier's id, this node's last process may have appended it, and this process has not
//     read the entry yet. Then a leader's applied index decides (see ReadUpTo).
//  6. The batches below T. They do not change: nothing is appended there, and the state of 2
//     stays right for them unless the log is truncated.
//  7. The view again. If it changed, the lane lost its connection, the topic was rebuilt, or
//     the log was truncated. Then all findings are dropped.
//  8. If the log start is above the next offset to read, retention shortened the log. Reading
//     begins again at the log start.
//
// Every finding is read once more before it counts.

// ScrubBroker is the part of the local broker's API that the scrub uses. Any goroutine may call its methods.
type ScrubBroker interface {
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	StableOffset(ctx context.Context, topic string, partition int32) (int64, error)
	LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error)
	Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) (batches []byte, start int64, err error)
}

// ScrubTarget is a partition that the scrub compares with the committed log.
type ScrubTarget interface {
	KeySource
	// View returns the partition's view, the offset up to which the broker's log was compared,
	// and whether this node serves the partition.
	View() (v View, acked int64, serves bool)
	// Committed returns the committed state: the log start and end, the last batch, the spans and the hash
	// points. It is a copy, nil if this node does not hold the partition.
	Committed() *fsm.Partition
	// Stability returns the committed stable offset and log end.
	Stability() Stability
	// FlatEnd returns an upper bound of the part that was copied without its transactions (flat.go), 0 if there is none.
	FlatEnd() int64
	// NoteLogStart notes where the broker's log starts. The applier compares it with the committed one.
	NoteLogStart(start int64)
	// Now returns the current moment, for ReadUpTo.
	Now() Moment
	// ReadUpTo reports whether this node has surely read every entry that was committed before
	// a moment.
	ReadUpTo(m Moment) bool
	// WhyNotServing describes why this node will not serve the partition soon, empty if it may.
	WhyNotServing() string
	// Reconnect makes the applier compare the broker's log end again.
	Reconnect(reason string)
	Quarantine(reason string)
}

// View identifies a period of uninterrupted serving. A read is discarded if the view changed meanwhile.
type View struct {
	Since       time.Time // start of the current state
	Truncations int
}

// Moment is a time, with the number of reports of a leader's applied index that had arrived by then.
type Moment struct {
	At      time.Time
	Reports uint64
}

// ScrubHost has the partitions of this node.
type ScrubHost interface {
	Partitions() []ScrubTarget
	// CheckTopic checks that the topic of a partition is still the one that this node created on
	// the broker. If it is not, the topic's partitions reconnect and find out what is wrong.
	CheckTopic(ctx context.Context, tp fsm.TP)
	// ForgetDeletedTopics deletes the quarantines of deleted topics.
	ForgetDeletedTopics()
}

// ScrubConfig says how much the scrub reads.
type ScrubConfig struct {
	Broker         ScrubBroker
	Interval       time.Duration // between the beginnings of two passes over a log; 0: only on demand
	BytesPerSecond int64         // in the background; 0: no limit
	DataDir        string        // where the progress is stored; empty: nowhere
	// AwaitLost waits until this node has applied all lost ranges that the catalog had at the call. nil: no wait.
	AwaitLost func(context.Context) error
}

const (
	scrubBytes    = 1 << 20 // size of one read
	checkEndsRest = 50      // pause between two rounds of checkEnds, as a multiple of a round's duration

	// overdueAfter is how long a pass may take before status warns. At the default rate that is enough for 2 TiB.
	overdueAfter = 7 * 24 * time.Hour

	// unreadable is how many read errors in a row make a finding.
	unreadable = 5
)

// Scrubber compares the local broker's logs with the committed logs. Run does so in the background, and Verify on demand, in the
// caller's goroutine.
type Scrubber struct {
	host    ScrubHost
	cfg     ScrubConfig
	log     hclog.Logger
	limiter *rateLimiter  // of the background
	reading chan struct{} // one token for each read of Verify

	mu   sync.Mutex // guards what follows
	logs map[ScrubTarget]*scrubbedLog
	// awaited holds the passes of Verify. They are separate from logs, so that a new background pass does not discard their progress.
	awaited map[ScrubTarget]*scrubbedLog
	waits   verifyMeter
	stored  map[fsm.TP]bookmark // saved by the previous process, for logs that this one has not seen yet
	stats   ScrubStatus
	oldest  time.Time // of the served partitions' last passes; zero: none is served
}

// scrubbedLog is one partition's log, with the progress of its scrub. The token in busy guards its fields.
type scrubbedLog struct {
	p    ScrubTarget
	busy chan struct{} // capacity 1

	pass
	start      int64 // the broker's log start at the last step
	grown      bool  // at the last step the broker had batches that are not read yet
	uncharged  int64 // bytes that were read, and not yet taken from a rate limit
	suspicion  *finding
	timesFound int       // how often suspicion was found in a row
	excess     Moment    // when the log end was first found above the committed log; zero: it is not
	lateStart  Moment    // when the log's beginning was first found missing; zero: it is not
	stability  Stability // the last stable offset that the broker must reach; zero: not noted yet
	readyAt    time.Time // for its next turn: when the last one began, or after a pause

	// The scrubber's mu guards these.
	proof proof
	mark  bookmark
}

// pass is one read of a log, from its start to the log end offset that it had when the read began.
type pass struct {
	view     View
	begun    time.Time
	read     *reading           // nil: begin again
	saved    reading            // the newest state of read that a hash verified
	goal     *partlog.HashPoint // where the read ends, however fast producers write; nil: the next step sets it
	complete bool               // read reached its goal, and continues with new batches
	resumed  bool               // its first part was read before a restart, maybe from other files, so it proves nothing
}

// proof is the result of verifying the whole log.
type proof struct {
	to  int64
	at  time.Time // when the pass reached its goal
	gap *int64    // see reading

	suspectedAt time.Time // when the newest finding was first made
}

func newScrubbedLog(p ScrubTarget) *scrubbedLog {
	return &scrubbedLog{p: p, busy: make(chan struct{}, 1)}
}

// lock returns false if ctx ends first. The holder of the lock must not wait for a rate limit.
func (sl *scrubbedLog) lock(ctx context.Context) bool { return acquire(ctx, sl.busy) == nil }

func (sl *scrubbedLog) unlock() { <-sl.busy }

// takeUncharged returns the bytes that were read since its last call. The caller charges them to a rate limit.
func (sl *scrubbedLog) takeUncharged() int64 {
	n := sl.uncharged
	sl.uncharged = 0
	return n
}

// NewScrubber returns a Scrubber of the host's partitions.
func NewScrubber(host ScrubHost, cfg ScrubConfig, log hclog.Logger) *Scrubber {
	if cfg.AwaitLost == nil {
		cfg.AwaitLost = func(context.Context) error { return nil }
	}
	return &Scrubber{host: host, cfg: cfg, log: log, limiter: &rateLimiter{rate: cfg.BytesPerSecond},
		reading: make(chan struct{}, VerifiedAtOnce), logs: make(map[ScrubTarget]*scrubbedLog), awaited: make(map[ScrubTarget]*scrubbedLog)}
}

// Run scrubs until the context ends. It begins a pass over each log once per interval (scrubturns.go). In between, it checks the
// ends of all logs for new batches and for writes by other programs. With very many logs such a round takes long, so the pause
// between rounds grows with their duration. It grows only after two slow rounds, because a single one may be due to a broker that
// hung.
func (s *Scrubber) Run(ctx context.Context) {
	if s.cfg.Interval <= 0 {
		return
	}

	started := time.Now()
	s.loadBookmarks()
	defer s.storeBookmarks(started)

	var tookBefore time.Duration
	storedAt := started
	for ctx.Err() == nil {
		begin := time.Now()
		all := s.all()
		s.checkEnds(ctx, all)
		took := time.Since(begin)
		next := time.Now().Add(max(s.pace(), checkEndsRest*min(took, tookBefore)))
		tookBefore = took

		s.takeTurns(ctx, all, next)
		if time.Since(storedAt) >= storeEvery {
			s.storeBookmarks(started)
			storedAt = time.Now()
		}

		watch.Pause(ctx, time.Until(next))
	}
}

// pace is the minimum pause between two rounds over all partitions.
func (s *Scrubber) pace() time.Duration {
	return min(max(s.cfg.Interval/20, 10*time.Millisecond), 10*time.Second)
}

// all returns the logs of all partitions, in a fixed order.
func (s *Scrubber) all() []*scrubbedLog {
	partitions := make(map[ScrubTarget]bool)
	for _, p := range s.host.Partitions() {
		partitions[p] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	gone := func(p ScrubTarget, _ *scrubbedLog) bool { return !partitions[p] }
	maps.DeleteFunc(s.logs, gone)
	maps.DeleteFunc(s.awaited, gone)

	out := make([]*scrubbedLog, 0, len(partitions))
	for p := range partitions {
		out = append(out, s.logLocked(p))
	}
	slices.SortFunc(out, func(a, b *scrubbedLog) int { return a.p.TP().Compare(b.p.TP()) })
	return out
}

func (s *Scrubber) logLocked(p ScrubTarget) *scrubbedLog {
	sl := s.logs[p]
	if sl == nil {
		sl = newScrubbedLog(p)
		sl.mark = s.firstBookmark(p.TP())
		s.logs[p] = sl
	}
	return sl
}

func (s *Scrubber) logOf(p ScrubTarget) *scrubbedLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logLocked(p)
}

// checkEnds checks the log ends of all logs, and the ids of the broker's
// topics.
func (s *Scrubber) checkEnds(ctx context.Context, all []*scrubbedLog) {
	looked := make(map[uint64]bool)
	fresh := 0
	ready := 0
	var oldest time.Time
	for _, sl := range all {
		if ctx.Err() != nil {
			return
		}
		if _, _, ok := sl.p.View(); !ok {
			continue
		}
		ready++
		if !looked[sl.p.TP().Topic] {
			looked[sl.p.TP().Topic] = true
			s.host.CheckTopic(ctx, sl.p.TP())
		}
		s.scrubPart(ctx, sl, 0)
		if p := s.proofOf(sl); !p.at.IsZero() && time.Since(p.at) < 2*s.cfg.Interval {
			fresh++
		}
		if passed := s.bookmarkOf(sl).Passed; oldest.IsZero() || passed.Before(oldest) {
			oldest = passed
		}
	}
	s.host.ForgetDeletedTopics()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Partitions = ready
	s.stats.Verified = fresh
	s.oldest = oldest
}

// ScrubStatus is the progress of the scrub.
type ScrubStatus struct {
	Partitions int    `json:"partitions"` // partitions that the node serves
	Verified   int    `json:"verified"`   // partitions that were recently read in full
	Bytes      uint64 `json:"bytes"`      // bytes read since the node started
	Findings   uint64 `json:"findings"`   // how often the scrub found damage
	// LastFinding is the last damage that the scrub found since the node started.
	LastFinding   string    `json:"last_finding,omitempty"`
	LastFindingAt time.Time `json:"last_finding_at"` // when that damage was found

	// OldestPassSeconds is the longest time that a served partition has gone without a finished pass. It is 0 if the scrub is off.
	OldestPassSeconds int64 `json:"oldest_pass_seconds,omitempty"`
	// Overdue is true if the oldest pass is a week older than recovery.scrub_interval.
	Overdue bool `json:"overdue,omitempty"`
	// Awaited is present while a rebuild or an exchange waits for this node to verify its replicas.
	Awaited *VerifyProgress `json:"awaited,omitempty"`

	// KeyConflictCount is the number of compacted partitions in which the last values of keys differ from a peer's.
	KeyConflictCount int `json:"key_conflict_count,omitempty"`
	// KeyConflicts are up to eight compacted partitions whose keys differ from a peer's.
	KeyConflicts []KeyConflict `json:"key_conflicts,omitempty"`
	// AllKeyConflicts are known only on the node itself.
	AllKeyConflicts []KeyConflict `json:"-"`
}

// Status reports on the scrub. Any goroutine may call it.
func (s *Scrubber) Status() ScrubStatus {
	s.mu.Lock()
	defer s.mu.Unlock()

	stats := s.stats
	stats.Awaited = s.waits.current()

	// The age also grows while the scrub hangs.
	if !s.oldest.IsZero() {
		age := time.Since(s.oldest)
		stats.OldestPassSeconds = int64(age.Seconds())
		stats.Overdue = age > s.cfg.Interval+overdueAfter
	}
	return stats
}
