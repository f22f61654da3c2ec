package raftnode

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The simulator runs whole clusters in one process and in simulated time. Raft, the stores and
// the state machines are real. Network, disks and brokers are simulated, and a seed decides
// their faults; see newSimPlan.
//
// The order of goroutines is not part of the seed, so a failed seed may need several runs to
// fail again.

// TestSimulate runs rounds. SIM_SEED is the seed of the first round; each further round adds
// one. SIM_ROUNDS is the number of rounds, or SIM_TIME the time for them.
func TestSimulate(t *testing.T) {
	seed, rounds, limit := uint64(1), 6, time.Duration(0)
	if testing.Short() {
		rounds = 3
	}

	var err error
	if s := os.Getenv("SIM_SEED"); s != "" {
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("SIM_SEED: %v", err)
		}
	} else if os.Getenv("SIM_ROUNDS")+os.Getenv("SIM_TIME") != "" {
		seed = rand.Uint64N(1_000_000_000)
	}
	if s := os.Getenv("SIM_ROUNDS"); s != "" {
		if rounds, err = strconv.Atoi(s); err != nil {
			t.Fatalf("SIM_ROUNDS: %v", err)
		}
	}
	if s := os.Getenv("SIM_TIME"); s != "" {
		if limit, err = time.ParseDuration(s); err != nil {
			t.Fatalf("SIM_TIME: %v", err)
		}
		rounds = 1 << 30
	}
	simulateRounds(t, seed, rounds, limit)
}

// simulateRounds runs rounds in parallel until one fails. With SIM_ALL it runs them all, which shows how often a bug is found.
func simulateRounds(t *testing.T, seed uint64, rounds int, limit time.Duration) {
	begin, all := time.Now(), os.Getenv("SIM_ALL") != ""
	var mu sync.Mutex // guards ran and failed
	ran, failed := 0, make(map[uint64][]string)
	next := func() (s uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if ran == rounds || limit > 0 && time.Since(begin) >= limit || len(failed) > 0 && !all {
			return 0, false
		}
		ran++
		return seed + uint64(ran-1), true
	}

	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for s, ok := next(); ok; s, ok = next() {
				t.Run(fmt.Sprintf("seed-%d", s), func(t *testing.T) {
					plan := newSimPlan(s)
					faults, counts := simulate(t, plan)
					t.Logf("%d nodes, witness %d: %+v", plan.Nodes, plan.Witness, counts)
					if len(faults) > 0 {
						mu.Lock()
						defer mu.Unlock()
						failed[s] = faults
					}
				})
			}
		})
	}
	wg.Wait()

	t.Logf("%d rounds, from seed %d on, in %s; %d failed", ran, seed, time.Since(begin).Round(time.Second), len(failed))
	for _, s := range slices.Sorted(maps.Keys(failed)) {
		t.Errorf("SIM_SEED=%d SIM_ROUNDS=1:\n  %s", s, strings.Join(failed[s][:min(len(failed[s]), 10)], "\n  "))
		if !all {
			t.Log(shortest(t, newSimPlan(s)))
			break
		}
	}
}

// shortest returns the smallest part of a plan that it finds to fail within a minute.
func shortest(t *testing.T, plan *simPlan) string {
	end := time.Now().Add(time.Minute)
	best := *plan
	for size := (len(best.Events) + 1) / 2; size >= 1; size /= 2 {
		for from := 0; from < len(best.Events) && time.Now().Before(end); {
			less := best
			less.Events = slices.Delete(slices.Clone(best.Events), from, min(from+size, len(best.Events)))
			fails := false
			for i := 0; i < 4 && !fails; i++ {
				faults, _ := simulate(t, &less)
				fails = len(faults) > 0
			}
			if fails {
				best = less
			} else {
				from += size
			}
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "the shortest schedule found: %d nodes, witness %d, store %s, one name %v, clients pause for %d ms", best.Nodes, best.Witness, best.Store, best.OneName, best.Pause)
	fmt.Fprintf(&b, ", %+v", best.Uneven)
	if best.Consensus != nil {
		fmt.Fprintf(&b, ", %+v", *best.Consensus)
	}
	for _, e := range best.Events {
		fmt.Fprintf(&b, "\n  %s", e)
	}
	return b.String()
}

// simDir returns a directory for the machines' disks, in memory if possible.
func simDir(t *testing.T) string {
	parent := "/dev/shm"
	if _, err := os.Stat(parent); err != nil {
		parent = ""
	}
	dir, err := os.MkdirTemp(parent, "lockstep-sim-")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// simulate runs one round and returns the faults that it found, and what its clients met.
func simulate(t *testing.T, plan *simPlan) (faults []string, counts simCounts) {
	dir := simDir(t)
	defer func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	}()
	var bubble string
	defer func() {
		// synctest panics if goroutines are left that nothing can wake. The seed must be reported all the same.
		if p := recover(); p != nil {
			faults = append(faults, fmt.Sprintf("%v:\n%s", p, stacksOf(bubble)))
		}
	}()

	synctest.Test(t, func(t *testing.T) {
		bubble = bubbleInStack.FindString(string(debug.Stack()))
		w := newSimWorld(plan, dir)
		defer w.calm()
		ctx, cancel := context.WithCancel(context.Background())
		var machines sync.WaitGroup
		for _, m := range w.machines {
			machines.Go(func() { m.run(ctx) })
		}
		machines.Go(func() { w.observe(ctx) })

		if plan.Consensus != nil {
			w.runConsensus(ctx)
		} else {
			w.runStorage(ctx)
		}

		cancel()
		machines.Wait()
		faults = w.faulty()
		w.background.Wait()
		faults, counts = w.faulty(), w.counts
	})
	return faults, counts
}

var bubbleInStack = regexp.MustCompile(`synctest bubble \d+\]`)

// stacksOf returns the stacks of the goroutines of one round.
func stacksOf(bubble string) string {
	all := make([]byte, 16<<20)
	stacks := strings.Split(string(all[:runtime.Stack(all, true)]), "\n\n")
	return strings.Join(slices.DeleteFunc(stacks, func(s string) bool { return !strings.Contains(s, bubble) }), "\n")
}

// runStorage plays a storage round.
func (w *simWorld) runStorage(ctx context.Context) {
	for _, m := range w.machines {
		m.switchOn()
	}
	if w.begin(ctx) != nil {
		return
	}

	var clients sync.WaitGroup
	load, stop := context.WithCancel(ctx)
	for c := range uint64(4) {
		clients.Go(func() { w.produce(load, c+1) })
	}
	clients.Go(func() { w.newCrowd(4).run(load) })
	clients.Go(func() { w.catalog.run(load) })
	defaults := &simDefaults{w: w}
	clients.Go(func() { defaults.run(load) })

	w.play(ctx)
	stop()
	w.endFaults()
	clients.Wait()
	w.checkWorking(ctx)
	defaults.check(ctx)
	w.checkCounts()
}

// Two nodes with the same address become candidates at the same moment, many times. Raft must
// treat them as two candidates.
func TestCandidatesWithSameAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("long: takes seconds of CPU to simulate")
	}

	t.Parallel()
	plan := &simPlan{Seed: 1, Nodes: 3, Store: StoreWAL, OneName: true, Pause: 5}
	for at := time.Second; at < simRoundTime; at += 200 * time.Millisecond {
		plan.Events = append(plan.Events, simEvent{At: at, Kind: simStandsTwo, Node: 1, Peer: 2})
	}
	if faults, _ := simulate(t, plan); len(faults) > 0 {
		t.Error(strings.Join(faults, "\n"))
	}
}
