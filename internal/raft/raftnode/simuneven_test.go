package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/logqueue"
	"lockstep/internal/sys/watch"
)

const (
	simLogBlocks   = "log-blocks"   // the output of its log takes nothing
	simStandsStill = "stands-still" // the main loop of the load's leader does
)

// simUneven is how the machines and links of a round differ.
type simUneven struct {
	Lengths  map[[2]int32]time.Duration // of the links, one way
	Timeouts []time.Duration            // a node takes one of them at each start
	Syncs    []time.Duration            // by machine; see simSlowDisks
	Logs     bool                       // the nodes log, through a queue
}

// addUneven draws from a stream of its own, so that a seed keeps its other faults.
func (p *simPlan) addUneven() {
	rnd := rand.New(rand.NewPCG(p.Seed, 61))
	if rnd.IntN(2) == 0 {
		p.Uneven.Lengths = drawSimLengths(rnd, p.Nodes)
	}
	if rnd.IntN(2) == 0 {
		p.Uneven.Timeouts = []time.Duration{150 * time.Millisecond, usualTimeout, usualTimeout, 2 * time.Second}
	}
	for _, kind := range []string{simLogBlocks, simStandsStill} {
		if at := time.Second + time.Duration(rnd.IntN(20_000))*time.Millisecond; at < simRoundTime {
			p.Events = append(p.Events, simEvent{At: at, Kind: kind, Node: int32(1 + rnd.IntN(p.Nodes)), For: time.Duration(2000+rnd.IntN(4000)) * time.Millisecond})
			p.Uneven.Logs = p.Uneven.Logs || kind == simLogBlocks
		}
	}
	slices.SortStableFunc(p.Events, func(a, b simEvent) int { return int(a.At - b.At) })
}

func drawSimLengths(rnd *rand.Rand, machines int) map[[2]int32]time.Duration {
	lengths := make(map[[2]int32]time.Duration)
	for a := int32(1); int(a) <= machines; a++ {
		for b := int32(1); b < a; b++ {
			lengths[[2]int32{a, b}] = drawOne[time.Duration](rnd, 0, 1, 4, 15) * time.Millisecond
		}
	}
	return lengths
}

// simStalls are the times until which parts of a machine wait, in nanoseconds since 1970.
type simStalls struct{ log, mainLoop atomic.Int64 }

func awaitSimTime(until *atomic.Int64, killed <-chan struct{}) {
	if left := time.Until(time.Unix(0, until.Load())); left > 0 {
		select {
		case <-time.After(left):
		case <-killed:
		}
	}
}

// Write is the output of the machine's log.
func (s *simStalls) Write(p []byte) (int, error) {
	awaitSimTime(&s.log, nil)
	return len(p), nil
}

// stall plays simLogBlocks and simStandsStill.
func (w *simWorld) stall(ctx context.Context, e simEvent) {
	until := time.Now().Add(e.For).UnixNano()
	if e.Kind == simLogBlocks {
		w.machines[e.Node-1].stalls.log.Store(until)
	} else if n := w.leader(); n != nil {
		w.machines[n.cfg.NodeID-1].stalls.mainLoop.Store(until)
	}
	watch.Pause(ctx, e.For)
}

// unevenConfig is the configuration of the machine's next process, and what ends its log.
func (m *simMachine) unevenConfig() (cfg Config, closeLog func()) {
	cfg, closeLog = m.config(), func() {}
	u := m.w.plan.Uneven
	if len(u.Timeouts) > 0 {
		m.w.mu.Lock()
		cfg.Timing.setTimeouts(u.Timeouts[m.w.rnd.IntN(len(u.Timeouts))])
		m.w.mu.Unlock()
	}
	if u.Logs && !cfg.Logger.IsDebug() {
		queue := logqueue.New(&m.stalls, func(int64) {})
		cfg.Logger, closeLog = hclog.New(&hclog.LoggerOptions{Name: fmt.Sprint(m.id), Output: queue}), queue.Close
	}
	return cfg, closeLog
}
