//go:build e2e

package sick

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// overload floods a cluster. How often its leaders change depends on the machine, so that number has no limit.
func overload(tr *trial) {
	span, err := time.ParseDuration(harness.EnvOr("SICK_OVERLOAD", "10m"))
	check(tr.t, err)

	tr.site = goodSite(tr.t)
	tr.write(tr.name, loadOpts{})
	f := tr.newFlood(kgo.ProducerBatchMaxBytes(16 << 10))
	before := tr.electionsWon()
	f.run(span)

	tr.want(f.acked.Load() > 0, "%.1f MiB/s, with %d changes of leader in %s", f.mibPerSecond(span), tr.electionsWon()-before, span)
	tr.wantNoExit()
	tr.checkRecords()
	f.check()
}

func (s *site) electionsWon() int {
	won := len(s.LogLines("entering leader state"))
	if won == 0 {
		s.T.Fatal("the nodes' logs name no election")
	}
	return won
}
