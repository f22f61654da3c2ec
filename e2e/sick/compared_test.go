//go:build e2e

package sick

import (
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// builds are the one under test, and 1.1.0.
var builds = [2]*harness.Program{&harness.Built, {Variable: releaseVariable}}

// killOnGoodMachines takes turns between the builds. Each kill has a new cluster, which remembers no earlier one.
func killOnGoodMachines(tr *trial) {
	const kills = 11            // single pauses differ by half a second
	const resolution = 100 * ms // a retry of the producer, and its Metadata request

	var pauses [2][]time.Duration
	for i := range 2 * kills {
		tr.t.Run("kill", func(t *testing.T) {
			s := goodSite(t, builds[i%2])
			s.write(tr.name, loadOpts{every: 10 * ms})
			n := s.victim()

			since := time.Now()
			check(t, n.Proc.Kill9())
			s.load.awaitWrites()
			pauses[i%2] = append(pauses[i%2], harness.Ms(s.load.prompt.pause(since)))
			s.checkRecords()
		})
	}
	if tr.t.Failed() {
		return
	}

	tr.t.Logf("pauses %v, of 1.1.0 %v", pauses[0], pauses[1])
	now, then := harness.Median(pauses[0]), harness.Median(pauses[1])
	tr.want(now <= then+resolution, "median pause of %d kills %.2f s (1.1.0: %.2f s, measured to 0.1 s)", kills, now.Seconds(), then.Seconds())
}

// overload floods both builds at once, so that they suffer the same machine.
func overload(tr *trial) {
	span, err := time.ParseDuration(harness.EnvOr("SICK_OVERLOAD", "10m"))
	check(tr.t, err)

	var floods [2]*flood
	var changes [2]int
	for i, build := range builds {
		s := goodSite(tr.t, build)
		s.write(tr.name, loadOpts{})
		floods[i] = s.newFlood(kgo.ProducerBatchMaxBytes(16 << 10))
		changes[i] = -s.electionsWon()
	}

	var both sync.WaitGroup
	for _, f := range floods {
		both.Go(func() { f.run(span) })
	}
	both.Wait()

	for i, f := range floods {
		changes[i] += f.site.electionsWon()
	}
	tr.want(changes[0] <= changes[1], "%d changes of leader in %s (1.1.0: %d)", changes[0], span, changes[1])
	tr.want(floods[0].acked.Load() > 0, "%.1f MiB/s (1.1.0: %.1f)", floods[0].mibPerSecond(span), floods[1].mibPerSecond(span))

	tr.site = floods[0].site
	tr.wantNoExit()
	for _, f := range floods {
		f.site.checkRecords()
		f.check()
	}
}

func (s *site) electionsWon() int {
	won := len(s.LogLines("entering leader state"))
	if won == 0 {
		s.T.Fatal("the nodes' logs name no election")
	}
	return won
}
