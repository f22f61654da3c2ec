//go:build e2e

package sick

import (
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

func withoutDNS(lose loss) func(*trial) {
	return func(tr *trial) {
		// A restart ends the connections that the first elections have left.
		for _, n := range tr.Others(1) {
			n.StopProxy(tr.t)
			tr.heal()
		}
		tr.write(tr.name, loadOpts{})
		if tr.names.answered.Load() == 0 {
			tr.t.Fatal("the nodes never asked the name server")
		}

		tr.names.dead.Store(true)
		harness.Pause(tr.t.Context(), 3*second)
		lose(tr, 2*second)
	}
}

func afterIdling(lose loss) func(*trial) {
	return func(tr *trial) {
		tr.idleUntilForgotten()
		tr.write(tr.name, loadOpts{})
		lose(tr, 2*second)
	}
}

func largePacketsVanish(tr *trial) {
	tr.write(tr.name, loadOpts{keyBytes: 3000})
	n := tr.victim()
	since := time.Now()
	defer tr.dropLargePackets(n)()

	// The node must not get the lead back either.
	harness.Pause(tr.t.Context(), 25*second)
	tr.wantPause(since, 5*second)
}

// freeze stops a node and its broker for a time.
func (s *site) freeze(n *harness.Node, span time.Duration) {
	for _, p := range n.Processes() {
		check(s.T, p.Signal(syscall.SIGSTOP))
	}
	harness.Pause(s.T.Context(), span)
	for _, p := range n.Processes() {
		check(s.T, p.Signal(syscall.SIGCONT))
	}
}

func tenFreezes(tr *trial) {
	tr.write(tr.name, loadOpts{every: 200 * ms})
	n := tr.victim()

	var led []int
	for i := range 10 {
		if i > 0 {
			harness.Pause(tr.t.Context(), 25*second)
		}
		if tr.leads(n) {
			led = append(led, i+1)
		}
		tr.freeze(n, 5*second)
	}

	tr.want(len(led) <= 4, "led at %d of 10 freezes (at most 4): %v", len(led), led)
	tr.want(tr.load.awaitWrites(), "writes go on")
}

// longFreeze has the client's timeouts of docs/applications/client-settings.md, because nothing tells it of a freeze.
func longFreeze(tr *trial) {
	tr.write(tr.name, loadOpts{client: []kgo.Opt{kgo.RequestTimeoutOverhead(2 * second), kgo.ProduceRequestTimeout(3 * second), kgo.DialTimeout(2 * second)}})
	n := tr.victim()
	since := time.Now()
	tr.freeze(n, time.Minute)

	thawed := time.Now()
	tr.WaitHealthy()
	took := time.Since(thawed)
	tr.want(took <= 30*second, "healthy %.1f s after its end (at most 30)", took.Seconds())
	tr.wantPause(since, 15*second)
}

// twoGigabytes measures, and sets no limit: a cgroup is not the test's to make.
func twoGigabytes(tr *trial) {
	lockLanes(tr.t)()                             // the flood would disturb them
	const span, roomMiB = 30 * second, 2048 - 256 // the rest is the operating system's

	tr.write(tr.name, loadOpts{})
	f := tr.newFlood()
	f.run(span)
	f.check()

	var node, broker int64
	for _, n := range tr.Nodes {
		node = max(node, harness.PeakResidentBytes(n.Proc.PID)>>20)
		broker = max(broker, harness.PeakResidentBytes(n.Broker.Proc.PID)>>20)
	}
	tr.want(node > 0 && broker > 0 && node+broker <= roomMiB,
		"peaks at %.0f MiB/s: node %d MiB, broker %d MiB (together at most %d)", f.mibPerSecond(span), node, broker, roomMiB)
}
