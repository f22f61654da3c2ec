package sharepartition

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/replica/timesearch"
)

// notLeader is the error for every unknown outcome. Java's client throws at codes that it does not expect.
var notLeader = kerr.NotLeaderForPartition.Code

// rules are the configs that a share-partition follows.
type rules struct {
	lock      time.Duration
	limit     int16 // of deliveries
	maxLocks  int64
	committed bool // read_committed
	renewable bool
	reset     string
}

func rulesOf(c groupconfig.Config) rules {
	return rules{lock: c.Duration(groupconfig.LockDuration), limit: int16(min(max(c.Number(groupconfig.DeliveryLimit), 1), sharestate.Done-1)),
		maxLocks: int64(max(c.Number(groupconfig.MaxLocks), 1)), committed: c.Value(groupconfig.IsolationLevel) == "read_committed",
		renewable: c.Value(groupconfig.Renewal) == "true", reset: c.Value(groupconfig.OffsetReset)}
}

// served is a share-partition in the leader's memory, for one Raft term and state epoch.
type served struct {
	sharestate.Head
	m      *Manager
	of     *partition
	rules  rules
	loaded chan struct{} // closed when loading has finished or failed
	undone undone        // nil until loaded, and after end
	start  int64         // as last read from the state machine

	deadLetters int64 // that are unwritten, likewise

	waiting  []*fetch // the oldest first
	missed   missed
	users    int // sessions
	commands int // proposals in flight
	expiry   *time.Timer
	expires  time.Time // when the lock expiry timer fires; zero if it is not set
	ended    bool
}

// serve returns a share-partition, and begins to load it if necessary. It returns nil if this node cannot serve it now.
func (m *Manager) serve(k sharestate.Key, start consumers.Start, r rules) *served {
	if p := m.partitions[k.TP]; p != nil && p.shares[k.Group] != nil {
		q := p.shares[k.Group]
		if !q.ended && q.inTerm() && !q.StateEpoch.Before(start.StateEpoch) {
			q.rules = r
			return q
		}
		q.end()
		if q.commands > 0 { // a reload must see the results of the proposals in flight
			return nil
		}
	}
	g := m.view.GroupOf(k.TP.Topic, k.TP.Partition)
	if g == nil || termOf(g) == 0 || m.ctx.Err() != nil || m.cfg.Broker == nil {
		return nil
	}
	q := &served{Key: k, StateEpoch: start.StateEpoch, Term: termOf(g), m: m, of: m.partition(k.TP, g), rules: r, loaded: make(chan struct{})}
	q.of.shares[k.Group] = q
	open := &sharestate.Open{Head: q.Head, Start: start.Offset}
	m.wg.Go(func() { q.load(open, r.reset) })
	return q
}

// load commits an Open even if the share-partition exists, as a barrier: every earlier command is then decided.
func (q *served) load(open *sharestate.Open, reset string) {
	defer close(q.loaded)
	ctx, cancel := context.WithTimeout(q.m.ctx, askTimeout)
	defer cancel()
	var r fsm.Result
	var err error
	if open.Start == consumers.Undecided {
		open.Start, err = q.firstOffset(ctx, open.StateEpoch, reset)
	}
	if err == nil {
		r, err = q.of.group.ProposeAndWait(ctx, fsm.Binary(open))
	}
	q.m.mu.Lock()
	defer q.m.mu.Unlock()
	q.of.group.Read(func(s *fsm.Group) {
		if stored := s.SharePartitions.Get(q.Key); stored != nil && err == nil && r.Verdict == fsm.Done && !q.ended {
			q.StateEpoch = stored.StateEpoch
			q.start = stored.Start
			q.undone = undoneOf(stored)
			q.m.lossesOf(q.Key, stored)
		}
	})
	if q.undone == nil {
		q.m.log.Debug("cannot open a share-partition now", "partition", q.TP, "error", err, "reason", r.Message)
		q.end()
	}
}

// firstOffset returns the initial start offset according to share.auto.offset.reset.
func (q *served) firstOffset(ctx context.Context, stateEpoch sharestate.StateEpoch, reset string) (int64, error) {
	back, byTime := groupconfig.Lookback(reset)
	if reset == "earliest" {
		return 0, nil
	} else if !byTime {
		return math.MaxInt64, nil
	}
	var log timesearch.Log
	q.of.group.Read(func(s *fsm.Group) {
		p := s.Partitions[q.TP]
		stored := s.SharePartitions.Get(q.Key)
		if p != nil && (stored == nil || stored.StateEpoch.Before(stateEpoch)) {
			log = timesearch.LogOf(p.Name, p, false)
		}
	})
	if log.Start == log.End {
		return log.End, nil
	}
	if err := q.of.awaitVisible(ctx, log.End); err != nil {
		return 0, err
	}
	ms := max(q.m.view.NowMs()-back, 0)
	found, err := log.First(ctx, q.m.cfg.Broker, ms)
	if err == nil && found.Partial { // an incomplete search must not skip records
		found.Offset, err = q.searchAll(ctx, log, ms)
	}
	if found.Offset < 0 {
		return log.End, err
	}
	return found.Offset, err
}

// searchTimeout bounds searchAll. It leaves time for the command that opens the share-partition.
const searchTimeout = askTimeout / 2

// searchAll scans every log range that may have a timestamp >= ms. On timeout it returns the start of the first such range.
func (q *served) searchAll(ctx context.Context, log timesearch.Log, ms int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	log.Thorough = true
	found, err := log.First(ctx, q.m.cfg.Broker, ms)
	if err == nil || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return found.Offset, err
	}
	for _, span := range log.Spans {
		if span.Unread || span.NewestMs >= ms {
			break
		}
		log.Start = span.End
	}
	return log.Start, nil
}

func (q *served) inTerm() bool {
	return q.Term == termOf(q.of.group)
}

// current syncs the start offset from the state machine. It unloads the share-partition and returns false after a change of term,
// a reset, or a truncation that lowered the start offset.
func (q *served) current() bool {
	if q.undone == nil {
		return false
	}
	same := q.inTerm()
	q.of.group.Read(func(s *fsm.Group) {
		stored := s.SharePartitions.Get(q.Key)
		if same = same && stored != nil && stored.StateEpoch == q.StateEpoch && stored.Start >= q.start; same {
			q.start = stored.Start
			_, q.deadLetters = stored.DeadLettersFrom(0)
			q.undone.dropBelow(q.start)
		}
	})
	if !same {
		q.end()
	}
	return same
}

// room returns how many records may get their first delivery. Unwritten dead letters count as locks, which bounds their state.
func (q *served) room() int64 { return q.rules.maxLocks - q.undone.inFlight() - q.deadLetters }

// end unloads the share-partition: it drops the locks and fails the waiting requests. It is idempotent.
func (q *served) end() {
	q.ended = true
	q.undone = nil
	if q.expiry != nil {
		q.expiry.Stop()
	}
	for len(q.waiting) > 0 {
		f := q.waiting[0]
		f.fail(q.TP, notLeader)
		f.finish()
	}
	if q.commands == 0 && q.of.shares[q.Group] == q {
		delete(q.of.shares, q.Group)
		q.of.closeIfUnused()
	}
}

func (q *served) endIfUnused() {
	if q.commands == 0 && (q.ended || q.users == 0) {
		q.end()
	}
}
