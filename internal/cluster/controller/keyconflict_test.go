package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/repair"
	"lockstep/internal/testkit/clustertest"
)

// Node 3 is gone, and the others have said that they lack a value which its broker has.
func TestConflictOfKeysKeepsANodesBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const conflict = "and 3 differ in the last values of keys of accounts/0"

		var said logLines
		r := clustertest.Running(t, func(cfg *clustertest.Config) {
			cfg.Auto.ReapAfter = reapSoon
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &said, Level: hclog.Warn})
			cfg.Recovery = func() announce.RecoveryReport {
				return announce.RecoveryReport{Scrub: repair.ScrubStatus{KeyConflicts: []repair.KeyConflict{{Topic: "accounts", Node: 3, MissingLocally: true}}}}
			}
		})

		r.Stop(3)
		awaitLog(r, &said, "cannot remove an unreachable member yet", conflict)

		warnings, err := r.Members[1].Cluster.RemoveNode(t.Context(), 3, false)
		if err != nil || !slices.ContainsFunc(warnings, func(w string) bool { return strings.Contains(w, conflict) }) {
			t.Errorf("a removal warns %q: %v", warnings, err)
		}
	})
}
