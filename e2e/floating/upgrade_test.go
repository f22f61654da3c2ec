//go:build e2e

package floating

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"lockstep/e2e/harness"
)

// TestFloatingThroughAnUpgrade has new helpers beside nodes of the previous release, as after the package's upgrade, and then the reverse.
func TestFloatingThroughAnUpgrade(t *testing.T) {
	old := harness.PreviousReleaseBinary(t)
	if !harness.InOwnNetwork(t) {
		return
	}

	o := siteOpts()
	o.Program = old
	s := harness.NewSite(t, harness.NewMachines(t, 3), o)
	s.CreateTopic(s.Node(1), topic, partitions)
	w := startClients(s)

	t.Log("new helpers beside old nodes")
	restartHelpers(s, harness.LockstepBinary(t))
	standIn(s, w)

	t.Log("old helpers beside new nodes")
	restartHelpers(s, old.Get(t))
	for _, n := range s.Nodes {
		signal(syscall.SIGTERM, ofNode)(s, n.ID)
		n.Bin = harness.LockstepBinary(t)
		startNode(s, n.ID)
		s.WaitHealthy()
	}
	standIn(s, w)
	checkRecords(s, w)
}

// restartHelpers restarts all at once. No client may notice.
func restartHelpers(s *harness.Site, program string) {
	t := s.T
	s.BringLeadersHome()
	conn, changes := connect(t, s.Machines[0], s.AppsAddr(1)), len(s.LogLines("leader changed"))

	s.HelperBin = program
	for _, id := range nodeIDs {
		signal(syscall.SIGTERM, ofHelper)(s, id)
		s.StartHelper(id)
	}
	harness.Pause(t.Context(), settleWithin/2)                              // longer than a new helper waits for its node
	awaitStatus(s.Node(1), t, "  healthy  ", "(asked node 1)\n  records: ") // no finding comes between these lines

	if err := readError(conn); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a connection has ended: %v", err)
	}
	if now := s.LogLines("leader changed"); len(now) != changes {
		t.Errorf("leaders have changed: %s", strings.Join(now, "\n"))
	}
}

func standIn(s *harness.Site, w *harness.Workload) {
	s.Machines.Unplug(s.T, 1)
	awaitHolders(s, []int{2, 3}, 2, 2, 3)
	awaitWrites(s.T, w)

	s.Machines.Plug(s.T, 1)
	s.WaitHealthy()
	awaitHolders(s, nodeIDs, 1, 2, 3)
}
