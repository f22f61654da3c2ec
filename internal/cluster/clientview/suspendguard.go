package clientview

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// checksPerLimit is the number of clock checks per suspendGuard.limit.
const checksPerLimit = 4

// suspendGuard detects that this process was suspended, as by SIGSTOP or a paused virtual machine. Without it, the process would
// serve stale reads when it resumes: Raft checks its leader lease a few milliseconds too late for a client whose request is already
// waiting.
//
// A goroutine checks the clock many times during a lease. A gap of more than half a lease
// between two checks is a suspension. Then no leadership counts as confirmed until a majority
// has confirmed it, or it is lost, and a new view is published. If a caller asks before that
// goroutine runs again, the last clock check is too old, and leadership counts as unconfirmed.
//
// begin, check and run belong to that goroutine, confirmedCount and notePublished to the one
// that builds views. Any goroutine may call leadershipConfirmed.
type suspendGuard struct {
	limit time.Duration // a longer gap is a suspension
	now   func() time.Time

	lastCheck   atomic.Pointer[time.Time] // nil before begin
	suspensions atomic.Uint64             // number of suspensions; raised before lastCheck changes
	confirmed   atomic.Uint64             // number of the last suspension after which every leadership was confirmed or lost
	published   atomic.Uint64             // number of the last suspension that the published view takes into account
}

// gap is the time between two clock checks. The monotonic clock may stop with the machine, so the wall clock counts too. A
// forward step of the wall clock only causes a needless confirmation.
func gap(from, to time.Time) time.Duration {
	return max(to.Sub(from), to.Round(0).Sub(from.Round(0)))
}

func (g *suspendGuard) begin() {
	now := g.now()
	g.lastCheck.Store(&now)
}

// check returns how long this process was suspended since the last check, 0 if it was not.
func (g *suspendGuard) check() time.Duration {
	now := g.now()
	slept := gap(*g.lastCheck.Load(), now)
	if slept > g.limit {
		g.suspensions.Add(1) // before lastCheck, so that no reader sees the new time with the old number
	} else {
		slept = 0
	}
	g.lastCheck.Store(&now)
	return slept
}

// leadershipConfirmed says whether the published view is right about this node's leaderships.
func (g *suspendGuard) leadershipConfirmed() bool {
	now := g.now()
	looked := g.lastCheck.Load()
	if looked == nil {
		return true // this node leads nothing before begin
	}
	return gap(*looked, now) <= g.limit && g.suspensions.Load() == g.published.Load()
}

// confirmedCount is read before a view is built, and passed to notePublished afterwards.
func (g *suspendGuard) confirmedCount() uint64 { return g.confirmed.Load() }

// notePublished reports whether a further suspension is over with this view.
func (g *suspendGuard) notePublished(confirmed uint64) bool {
	return g.published.Swap(confirmed) != confirmed
}

// run checks the clock until ctx ends. confirm blocks until every earlier leadership is confirmed or lost, slept logs a
// suspension, and shown triggers a new Metadata view.
func (g *suspendGuard) run(ctx context.Context, confirm func(context.Context) error, slept func(time.Duration), shown func()) {
	stop := func() {}
	defer func() { stop() }()
	for range watch.Each(ctx, time.Tick(max(g.limit/checksPerLimit, time.Millisecond))) {
		suspended := g.check()
		if suspended == 0 {
			continue
		}
		slept(suspended)
		stop() // an earlier confirmation may rest on responses from before this suspension
		stop = g.confirmAfter(ctx, g.suspensions.Load(), confirm, shown)
	}
}

// confirmAfter confirms the leaderships after a suspension, in a goroutine that stop ends.
func (g *suspendGuard) confirmAfter(ctx context.Context, which uint64, confirm func(context.Context) error, shown func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if confirm(ctx) == nil && ctx.Err() == nil {
			g.confirmed.Store(which)
			shown()
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// confirmLeaderships returns when a majority has confirmed every group that this node leads, or
// the leadership is lost.
func (pb *Publisher) confirmLeaderships(ctx context.Context) error {
	var all errgroup.Group
	for _, g := range pb.node.Groups() {
		all.Go(func() error { return g.Confirm(ctx) })
	}
	return all.Wait()
}

func (pb *Publisher) watchSuspensions(ctx context.Context) {
	pb.suspension.run(ctx, pb.confirmLeaderships, func(slept time.Duration) {
		pb.log.Warn("this process was paused (stopped, or without CPU); it serves no reads until a majority confirms its leadership",
			"for", slept.Round(time.Millisecond).String(), "limit", pb.suspension.limit.String())
	}, pb.refreshView)
}

// withoutOwnLeaders returns a copy of a view without this node's leaderships. It is used while they
// are unconfirmed.
func withoutOwnLeaders(full *proxy.View) *proxy.View {
	v := *full
	for _, t := range full.Topics.All() {
		copied := *t
		copied.Partitions = slices.Clone(t.Partitions)
		for n, p := range t.Partitions {
			if p.ShownLeader() == v.Self {
				copied.Partitions[n].NextLeader = 0
				copied.Partitions[n].Leader = -1
			}
		}
		v.Topics.Put(&copied)
	}
	return &v
}
