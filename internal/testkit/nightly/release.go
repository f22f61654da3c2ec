package main

import (
	"fmt"
	"slices"
	"time"
)

// releaseBudget is what the steps of a release may take together on two cores.
const releaseBudget = 330 * minute

// buildPreviousRelease builds harness.PreviousRelease, beside which pauses are judged.
const buildPreviousRelease = `dir=$(dirname "$LOCKSTEP_BIN") && rm -rf "$dir" && mkdir -p "$dir" &&
git archive 4b452b0b29478e8a872581793d1fbb26453922d1 | tar -x -C "$dir" &&
cd "$dir" && CGO_ENABLED=0 go build -trimpath -o lockstep ./cmd/lockstep`

// releaseStep names a step of the table that a release needs. shows has the beginning of each promise of
// docs/applications/guarantees.md that it tests, or the way to install, or the release whose data it opens.
type releaseStep struct {
	name  string
	shows []string
}

// releaseSteps are in the order in which they first run: what fails soonest comes first. Each ends with a verdict.
// A step that only prints figures stays nightly.
var releaseSteps = []releaseStep{
	{"lint", nil},
	{"test", nil},
	{"test-full", []string{"With `reads: linearizable`", "A client may do what", "Committed offsets never",
		"A rebuild of a damaged replica", "A node is removed or replaced", "A complete restore point", "No restore point is deleted"}},
	{"rules-and-chart", nil},
	{"macos", nil},
	{"dist-check", []string{"package", "archive"}},
	{"clone-check", []string{"source"}},
	{"compose/three", []string{"Compose"}},
	{"kubernetes/install", []string{"Helm chart"}},
	{"one-to-three/short", nil},
	{"move-commits", nil},
	{"e2e/TestMoveAbortsNoHangingTransaction", nil},
	{"exchange/zookeeper", nil},
	{"runbooks", nil},
	{"compose/runbooks", nil},
	{"e2e/TestUpgradeAfterAFullStop", []string{"0.1.0", "0.2.0", "0.3.0", "0.4.0", "1.0.0", "1.1.0", "1.2.0", "1.3.0", "1.4.0", "1.5.0"}},
	{"e2e/TestRollingUpgrade", []string{"1.5.0"}},
	{"e2e/TestRollingUpgradeKeepsEverything", []string{"1.5.0"}},
	{"old-clients/upgrade", []string{"1.5.0"}},
	{"e2e/backup/TestUpgradeContinuesTheBackup", []string{"0.4.0"}},
	{"e2e/TestFailover", []string{"An acknowledged record"}},
	{"e2e/TestAcknowledgementAtTheCommit", []string{"An acknowledged record"}},
	{"e2e/TestPowerCut", []string{"If nodes and brokers are killed", "A confirmed acknowledgement"}},
	{"chaos/kafka/1", []string{"If nodes and brokers are killed", "A transaction takes effect", "A record has at most one", "Every record is delivered"}},
	{"failpoints", []string{"An acknowledged record"}},
	{"e2e/TestGracefulStop", []string{"A planned stop"}},
	{"e2e/TestOverload", []string{"Producers that are faster"}},
	{"e2e/TestDeletionIsReplicated", []string{"No record is deleted"}},
	{"e2e/TestWipedBroker", []string{"A broker that lost data"}},
	{"aged", nil},
	{"cutoff/short", []string{"If a node is cut off"}},
	{"cutoff/floating-once", nil},
	{"sick/short", nil},
	{"e2e/TestCoordinatorKills", []string{"When the coordinator is lost"}},
	{"e2e/TestPausedCoordinator", []string{"Committed offsets never"}},
	{"e2e/TestRecoveryGap", []string{"After [`lockstep recover`]"}},
	{"ways-out", []string{"After [`lockstep recover`]"}},
	{"e2e/TestTransactions", []string{"A `read_committed` consumer"}},
	{"witness/short", nil},
	{"e2e/auth/TestSCRAMUsers", []string{"A client may do what", "No password"}},
	{"e2e/protocol/TestProtocolDifferences", nil},
	{"compat/quick", nil},
	{"compat/copied-logs", nil},
	{"old-clients", nil},
	{"strangers/quick", nil},
	{"e2e/TestStatusPageTellsTheTruth", nil},
	{"e2e/TestMetrics", nil},
}

// stepsOfReleases are in the table only for a release: make nightly has longer ones, or .ci/run has them.
var stepsOfReleases = []step{
	{"lint", 10 * minute, "", "make lint"},
	{"test", 16 * minute, "", "make test SHORT=false"},
	{"rules-and-chart", minute, "promtool", "make rules helm-check"},
	{"one-to-three/short", 4 * minute, "root python3 " + kafka, "make one-to-three MIB=16 ONLY='Java|streams-group'"},
	{"cutoff/short", 3 * minute, clients, "make cutoff ONLY=lockstep/peers"},
	{"cutoff/floating-once", 2 * minute, clients, "make cutoff ONLY=silent/floating ROUNDS=1"},
	{"sick/short", 2 * minute, "root nft " + kafka, "make sick ROWS='slow-300ms|stall-leader|dns-kill'"},
	{"compat/quick", 6 * minute, clients, "make compat QUICK=1"},
	{"strangers/quick", 6 * minute, "cargo cc c++ " + clients, "make strangers QUICK=1"},
	{"witness/short", 3 * minute, kafka, e2e(".", "TestWitnessFailures/kafka/(W-away|B-away-A-lost)")},
}

// forRelease returns the steps of a release.
func forRelease(table []step) (steps []step, err error) {
	table = slices.Concat(table, stepsOfReleases)
	var total time.Duration
	for _, r := range releaseSteps {
		i := slices.IndexFunc(table, func(s step) bool { return s.name == r.name })
		if i < 0 {
			return nil, fmt.Errorf("a release needs the step %s, and there is none: see release.go", r.name)
		}
		steps, total = append(steps, table[i]), total+table[i].guess
	}
	if total > releaseBudget {
		err = fmt.Errorf("the steps of a release would take %s, above %s: leave one to make nightly", total, releaseBudget)
	}
	return steps, err
}
