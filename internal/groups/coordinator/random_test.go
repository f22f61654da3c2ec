package coordinator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Members and coordinators start, stop and die at random moments. Afterwards the remaining
// members agree on a generation, and each has the assignment that was made for it.
func TestGroupsBecomeStable(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			withFixture(t, func(w *fixture) { w.disturb(rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

// process is a client that runs until it is stopped.
type process struct {
	*consumer
	stop context.CancelFunc

	mu     sync.Mutex // guards the following fields
	stable bool
	seen   int32 // the generation in which it is stable
}

func (w *fixture) disturb(rng *rand.Rand) {
	var running []*process
	var all sync.WaitGroup
	defer all.Wait()
	start := func(instance string) {
		ctx, stop := context.WithCancel(context.Background())
		p := &process{consumer: w.consumer(instance), stop: stop}
		running = append(running, p)
		all.Go(func() { p.run(ctx) })
	}
	stop := func(i int) string {
		p := running[i]
		p.stop()
		running = append(running[:i:i], running[i+1:]...)
		if p.instance != nil {
			return *p.instance
		}
		return ""
	}
	static := 0
	for range 40 {
		advanceClock(time.Duration(rng.IntN(6000)) * time.Millisecond)
		switch n := rng.IntN(10); {
		case n < 3 && len(running) < testSettings.MaxSize:
			name := ""
			if rng.IntN(2) == 0 {
				static++
				name = fmt.Sprint("s", static)
			}
			start(name)
		case n < 5 && len(running) > 0: // a process dies
			stop(rng.IntN(len(running)))
		case n < 7 && len(running) > 0: // a process starts again
			start(stop(rng.IntN(len(running))))
		case n == 7:
			w.holdLog()
		case n == 8:
			w.release()
		default:
			w.failOver()
		}
	}
	w.release()
	advanceClock(3 * time.Minute)
	synctest.Wait()
	w.expectStable(running)
	for len(running) > 0 {
		stop(0)
	}
}

// expectStable checks that the running members are stable in one generation.
func (w *fixture) expectStable(running []*process) {
	w.t.Helper()
	d, _ := w.coordinator().Describe("g")
	if len(d.Members) != len(running) {
		w.t.Errorf("%s, and %d members run", w.state(), len(running))
	}
	for _, p := range running {
		p.mu.Lock()
		if !p.stable || p.seen != running[0].seen || p.has == "" {
			w.t.Errorf("member %s: stable %v in generation %d with %q, another in %d: %s", p.id, p.stable, p.seen, p.has, running[0].seen, w.state())
		}
		p.mu.Unlock()
	}
}

func (p *process) setStable(stable bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stable, p.seen = stable, p.generation
}

// run joins, syncs and sends heartbeats, and reacts to the responses as clients do.
func (p *process) run(ctx context.Context) {
	for ctx.Err() == nil {
		p.setStable(false)
		if !p.joinAndSync(ctx) {
			advanceClock(100 * time.Millisecond)
			continue
		}
		p.setStable(true)
		code := int16(codeNone)
		for ctx.Err() == nil && (code == codeNone || code == kerr.NotCoordinator.Code) {
			advanceClock(3 * time.Second)
			code = p.heartbeat()
		}
		p.noteCode(code)
	}
}

// noteCode drops the member id if the coordinator does not know it.
func (p *process) noteCode(code int16) {
	if code == kerr.UnknownMemberID.Code {
		p.id = ""
	}
}

func (p *process) joinAndSync(ctx context.Context) bool {
	p.join()
	select {
	case r := <-p.joins:
		p.joins <- r
	case <-ctx.Done():
		return false
	}
	if code := p.joined(); code != codeNone {
		p.noteCode(code)
		return false
	}
	advanceClock(500 * time.Millisecond) // the time to compute the assignments
	if ctx.Err() != nil {
		return false
	}
	if p.told.SkipAssignment {
		p.told.Members = nil
	}
	p.sync()
	select {
	case r := <-p.syncs:
		p.syncs <- r
	case <-ctx.Done():
		return false
	}
	code := p.synced()
	p.noteCode(code)
	return code == codeNone
}
