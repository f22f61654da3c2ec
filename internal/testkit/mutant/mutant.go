// Package mutant names the deliberate bugs that the tests must find, and selects one of them at run time.
//
// The product contains none of these bugs. Each is a file in the folder patches, which inserts the bug behind a call of On. The
// command in the folder overlay applies all patches for one build, and LOCKSTEP_TEST_MUTANT names the bug that a process has.
package mutant

import (
	"fmt"
	"os"
	"slices"
)

// Variable is the environment variable that names the bug, if any.
const Variable = "LOCKSTEP_TEST_MUTANT"

var selected = os.Getenv(Variable)

func init() {
	if selected != "" && !slices.Contains(All(), selected) {
		panic(fmt.Sprintf("%s=%q: there is no such mutant", Variable, selected))
	}
}

// On reports whether this process has the named bug.
func On(name string) bool { return name == selected }

// Replace returns wrong if this process has the named bug, and right otherwise.
func Replace[T any](name string, right, wrong T) T {
	if On(name) {
		return wrong
	}
	return right
}

// All returns the names of all mutants.
func All() []string {
	return slices.Concat(OfChaos(), OfSimulator(), OfSlips(), OfBackup(), OfReboots())
}

// OfChaos returns the mutants that the checker of e2e/chaos must find.
func OfChaos() []string {
	return []string{
		"ack-before-commit", "skip-end-offset-check", "ignore-base-offset", "drop-fsync", "compact-too-early",
		"serve-when-deposed", "timeout-is-failure", "start-over-on-empty-broker", "brokers-delete", "forget-defaults",
		"continue-copy", "keep-repeated-part", "marker-twice", "no-rule-of-connections", "ignore-floor", "trust-own-clock",
		"accept-before-commit", "settle-without-term", "short-read-is-hole",
	}
}

// OfSimulator returns the mutants that the Raft simulator must find (internal/raft/raftnode).
func OfSimulator() []string {
	return []string{
		"heartbeat-raises-term", "sealed-tail-stays", "vote-by-address", "old-log-votes", "skip-checksum", "count-time-twice",
		"count-unwritten-leader", "commit-unproven", "library-transfer", "late-timeout-now", "vote-by-configuration",
		"removal-reaches-server", "refuse-new-member", "founder-without-configuration",
	}
}

// OfSlips returns the mutants that the simulators of whole nodes must find (internal/testkit/slips).
func OfSlips() []string {
	return []string{
		"count-no-replicas", "rebuild-without-saving", "gap-is-deletion", "overlook-holes", "silent-peer-is-empty",
		"fixed-timeouts", "reuse-producer-ids", "reuse-topic-ids", "constant-epochs", "forget-latest-term",
		"truncate-certain", "read-without-waiting", "former-leader-serves-tail", "reuse-offsets",
		"ids-without-clock", "marker-before-decision", "gap-at-once", "reserved-out-of-range",
	}
}

// OfBackup returns the mutants that restoring a backup must reveal (internal/backup).
func OfBackup() []string {
	return []string{
		"ends-before-catalog", "markers-decide", "count-later-transaction", "skip-read-back", "resume-from-memory",
	}
}

// OfReboots returns the mutants that migrating under a real systemd must reveal (e2e/reboots).
func OfReboots() []string { return []string{"no-rollback"} }
