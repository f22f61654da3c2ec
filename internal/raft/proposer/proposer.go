package proposer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// Config connects a proposer to its Raft group. Every field is required.
type Config struct {
	EntryBytes  int // target size of an entry; only a single large command exceeds it
	MaxInFlight int // entries
	PadAbove    int // bytes that the memory budget counts for an entry; 0: no padding

	// Apply gives an entry to Raft. It returns the entry's term, 0 if that is not certain.
	Apply func(entry []byte) (f raft.ApplyFuture, term uint64)
	// Outcomes learns of every entry that the state machine applies.
	Outcomes *Outcomes
	// LeadingSince reports whether this node leads in Raft's present term, and since when.
	LeadingSince func() (since time.Time, leads bool)
	// LogFull reports whether records must wait because a log is over its limit. The channels are closed when
	// that may have changed. For other changes, call Wake.
	LogFull func() (full bool, roomChanged, leadingChanged <-chan struct{})
	// ObserveWait is called with the time that each batch of records was queued.
	ObserveWait func(time.Duration)
	Logger      hclog.Logger
}

// Proposer is the queue of one Raft group. Any goroutine may call its methods.
type Proposer struct {
	cfg      Config
	wake     chan struct{}  // capacity 1
	finished chan sentEntry // entries that have their outcome; capacity MaxInFlight
	busy     busyGroup

	mu     sync.Mutex // guards what follows
	queue  proposals
	linger batchLinger
	closed bool

	// owned by Run
	inFlight      int
	bytesInFlight int       // of the entries in flight
	largeInFlight bool      // one of them is large
	clockAt       time.Time // the time that the last entry brought the replicated clock to
	wg            sync.WaitGroup
}

// New returns a proposer that sends nothing until Run.
func New(cfg Config) *Proposer {
	return &Proposer{cfg: cfg, wake: make(chan struct{}, 1), finished: make(chan sentEntry, cfg.MaxInFlight),
		busy:   busyGroup{brokerTimeout: brokerTimeout},
		linger: batchLinger{partitions: make(map[fsm.TP]*partition), noMergeUntil: make(map[fsm.TP]time.Time)}}
}

// Wake makes Run ask Config.LogFull again.
func (pr *Proposer) Wake() { watch.Signal(pr.wake) }

// sentEntry is an entry that was given to Raft.
type sentEntry struct {
	bytes int
	large bool // it has a single command of more than EntryBytes
}

// Propose queues a command without blocking. It calls done exactly once, in another goroutine.
// withdraw drops the command if it is still queued, and calls done with ErrNotLeader itself.
func (pr *Proposer) Propose(tp fsm.TP, cmd fsm.Command, outcomeTimeout time.Duration, done func(fsm.Result, error)) (withdraw func()) {
	p := &proposal{tp: tp, cmd: cmd, outcomeTimeout: outcomeTimeout, done: done}
	pr.mu.Lock()
	if pr.closed {
		pr.mu.Unlock()
		go done(fsm.Result{}, ErrStopped)
		return func() {}
	}
	if f := pr.linger.partitions[tp]; f != nil && cmd.Kind.OfPartition() {
		pr.flush(f)
	}
	pr.queue.add(p)
	pr.mu.Unlock()
	watch.Signal(pr.wake)
	return func() { pr.withdraw(p) }
}

func (pr *Proposer) withdraw(p *proposal) {
	pr.mu.Lock()
	if !p.queued {
		pr.mu.Unlock()
		return
	}
	pr.queue.withdraw(p)
	pr.mu.Unlock()
	p.done(fsm.Result{}, ErrNotLeader)
}

// Run sends entries until the context ends. Then it fails the queued proposals and waits until every entry in
// flight has its outcome.
func (pr *Proposer) Run(ctx context.Context) {
	var leadingBefore <-chan struct{}
	for {
		full, roomChanged, leadingChanged := pr.cfg.LogFull()
		if watch.Closed(leadingBefore) {
			pr.mu.Lock()
			pr.endLinger()
			pr.mu.Unlock()
		}
		leadingBefore = leadingChanged
		for ctx.Err() == nil && pr.hasRoom() { // check ctx: at shutdown entries fail at once, so there is always room
			proposals := pr.next(full)
			if proposals == nil {
				break
			}
			pr.send(ctx, proposals)
		}
		pr.noteSent()
		select {
		case <-pr.wake:
		case e := <-pr.finished:
			pr.inFlight--
			pr.bytesInFlight -= e.bytes
			pr.largeInFlight = pr.largeInFlight && !e.large
		case <-roomChanged:
		case <-leadingChanged:
		case <-ctx.Done():
			pr.mu.Lock()
			pr.closed = true
			pr.endLinger()
			left := pr.takeMerged(pr.queue.drain())
			pr.mu.Unlock()
			for _, p := range left {
				p.deliver(nil, ErrStopped)
			}
			pr.wg.Wait()
			return
		}
	}
}

// hasRoom reports whether another entry may be in flight. If entries are large, two keep Raft
// busy, and more would only delay the next small command.
func (pr *Proposer) hasRoom() bool {
	return pr.inFlight < min(2, pr.cfg.MaxInFlight) || pr.inFlight < pr.cfg.MaxInFlight && pr.bytesInFlight < pr.cfg.MaxInFlight*pr.cfg.EntryBytes
}

// next takes the proposals of the next entry from the queue, nil if none is due. While a log
// is full, it takes only control commands: one of them may make room.
func (pr *Proposer) next(full bool) []*proposal {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if full {
		return pr.queue.nextControl(pr.cfg.EntryBytes)
	}
	if pr.inFlight > 0 && pr.queue.bytes() < pr.cfg.EntryBytes {
		return nil
	}
	return pr.takeMerged(pr.queue.next(pr.cfg.EntryBytes, pr.largeInFlight))
}

// encode returns the entry, and the proposals that went into it.
func (pr *Proposer) encode(proposals []*proposal) (entry []byte, in []*proposal) {
	now := time.Now()
	m := mergers.Get().(*merger)
	defer m.release()
	cmds := make([]fsm.Command, 0, len(proposals))
	in = proposals[:0]
	for _, p := range proposals {
		cmd := p.cmd
		if p.merged != nil {
			var err error
			if cmd, err = m.command(p.tp, p.merged); err != nil {
				pr.cfg.Logger.Error("cannot merge batches that passed the checks; their producers send them again, please report this", "partition", p.tp, "error", err)
				pr.StartOver(p.tp)
				p.deliver(nil, ErrNotLeader)
				continue
			}
			for _, batch := range p.merged.batches {
				pr.cfg.ObserveWait(now.Sub(batch.Proposed))
			}
		}
		cmds = append(cmds, cmd)
		in = append(in, p)
	}
	return fsm.EncodeEntry(uint32(pr.advanceClock(now).Milliseconds()), cmds), in
}

func (pr *Proposer) send(ctx context.Context, proposals []*proposal) {
	entry, proposals := pr.encode(proposals)
	failpoint.Hit(failpoint.ProposeBefore)
	pr.cfg.Outcomes.beginProposal()
	future, term := pr.applyPadded(entry)
	failpoint.Hit(failpoint.ProposeAfter)
	sent := sentEntry{bytes: len(entry), large: len(proposals) == 1 && proposals[0].size() > pr.cfg.EntryBytes}
	linger := pr.beginLinger(proposals)
	pr.inFlight++
	pr.bytesInFlight += sent.bytes
	pr.largeInFlight = pr.largeInFlight || sent.large
	pr.wg.Go(func() {
		defer pr.cfg.Outcomes.endProposal()
		results, err := await(ctx, future)
		undecided := errors.Is(err, raft.ErrLeadershipLost) && term != 0
		if !undecided {
			deliver(proposals, entryOutcome{results, err})
			linger.await(ctx)
		}
		select {
		case pr.finished <- sent:
		case <-ctx.Done():
		}
		if undecided {
			pr.resolve(ctx, future.Index(), term, proposals)
		}
	})
}
