package loading

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/watch"
)

// sweepEvery is how often the Loader removes staged files that no Load will continue.
const sweepEvery = 5 * time.Second

// Need says whether a partition must be copied from a peer if its broker is empty.
type Need int

const (
	Unknown Need = iota // this node has not opened the partition yet, or its quarantine has yet to end
	Nothing
	Copy
)

// Config of a Loader.
type Config struct {
	Area   *staging.Area
	Topics *topics.Keeper
	Need   func(fsm.TP) Need
	// StallTimeout is how long a Load waits for a partition that it cannot copy. The rest of that partition is then written by
	// Produce.
	StallTimeout time.Duration
	Logger       hclog.Logger
}

// Loader chooses for each topic whether it is written by Produce or loaded from segment files, and runs the Loads. Any goroutine
// may call its methods.
type Loader struct {
	cfg Config
	ctx context.Context
	wg  sync.WaitGroup

	mu      sync.Mutex
	choices map[uint64]*choice
	kept    int // the choices that the last visit to all of them has left
}

// choice records the method by which one topic of the catalog is written.
type choice struct {
	mu       sync.Mutex
	produces *[16]byte // the broker's topic that is written by Produce; nil: none
	load     *Load     // nil: none is running
}

func (c *choice) producesTo(b topics.Binding) bool { return c.produces != nil && *c.produces == b.UUID }

// Start returns a Loader that works until ctx ends.
func Start(ctx context.Context, cfg Config) *Loader {
	s := &Loader{cfg: cfg, ctx: ctx, choices: make(map[uint64]*choice)}
	s.wg.Go(func() {
		for watch.Pause(ctx, sweepEvery) {
			s.sweep()
		}
	})
	return s
}

// Wait waits for the work to end. Cancel the context of Start first.
func (l *Loader) Wait() { l.wg.Wait() }

func (l *Loader) choiceOf(topic uint64) *choice {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.choices[topic] == nil {
		l.choices[topic] = new(choice)
	}
	return l.choices[topic]
}

// Choose returns the Load that a lane must wait for, nil if it may append. empty says that the broker has nothing of the lane's
// partition. The lane has a permit.
func (l *Loader) Choose(ctx context.Context, topic uint64, empty bool) (*Load, error) {
	c := l.choiceOf(topic)
	c.mu.Lock()
	defer c.mu.Unlock()

	b, _ := l.cfg.Topics.Binding(topic)
	if c.load != nil && (!empty || c.load.uuid != b.UUID) {
		c.load.cancel()
	}

	if empty && c.load == nil && !c.producesTo(b) {
		if err := l.begin(ctx, topic, c); err != nil {
			return nil, err
		}
	}
	if empty && c.load != nil {
		return c.load, nil
	}

	c.produces = &b.UUID
	return nil, nil
}

// begin starts a Load, if the topic has something to copy and can be loaded. c.mu is held.
func (l *Loader) begin(ctx context.Context, topic uint64, c *choice) error {
	open := l.cfg.Topics.Opened(topic)
	if open == nil || !l.cfg.Area.Status().Enabled || !l.needsCopy(open) {
		return nil
	}

	files, uuid, err := l.cfg.Topics.Stage(ctx, open)
	if errors.Is(err, topics.ErrNotEmpty) || errors.Is(err, staging.ErrUnusable) {
		l.cfg.Logger.Debug("a topic is copied by Produce", "topic", open.Name, "reason", err)
		return nil
	}
	if err != nil {
		return err
	}

	load := newLoad(l, open, uuid, files)
	c.load = load
	l.wg.Go(func() { l.end(c, load, load.run()) })
	return nil
}

func (l *Loader) needsCopy(open *fsm.Open) bool {
	for n := range open.Total {
		if open.AdoptedEnd(n) > 0 || l.cfg.Need(fsm.TP{Topic: open.Topic, Partition: n}) == Copy {
			return true
		}
	}
	return false
}

// end releases the lanes that wait for a Load. If the outcome is not final, the staged files are kept for the next Load.
func (l *Loader) end(c *choice, load *Load, settled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if settled {
		b, _ := l.cfg.Topics.Binding(load.topic)
		c.produces = &b.UUID
		l.discard(topics.StagingKey(load.topic, load.name))
	}
	c.load = nil
	close(load.done)
}

// sweep removes the files of topics that were deleted, or are written by Produce.
func (l *Loader) sweep() {
	for _, key := range l.cfg.Area.Keys() {
		topic, ours := topics.StagedTopic(key)
		if !ours {
			continue
		}

		c := l.choiceOf(topic)
		c.mu.Lock()
		if b, bound := l.cfg.Topics.Binding(topic); c.load == nil && (!bound || b.Gone || c.producesTo(b)) {
			l.discard(key)
		}
		c.mu.Unlock()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.choices) <= 2*l.kept { // the new choices pay for the visit
		return
	}
	maps.DeleteFunc(l.choices, func(topic uint64, _ *choice) bool {
		b, _ := l.cfg.Topics.Binding(topic)
		return b.Gone
	})
	l.kept = len(l.choices)
}

func (l *Loader) discard(key staging.Key) {
	if err := l.cfg.Area.Discard(key); err != nil {
		l.cfg.Logger.Warn("cannot remove staged segment files: check the broker's log directories", "topic", key.Name, "error", err)
	}
}
