//go:build e2e

package releases

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const (
	transfers = 20
	// transferEvery is shorter than the 5 s that franz-go waits between two refreshes of its metadata.
	transferEvery = 2 * time.Second
	pauseGoal     = 500 * time.Millisecond
)

// TestPausesInPlannedTransfers prints how long default producers pause when one Raft group after the other gets a new leader,
// with the previous release and with this build. A pause depends on the machine's load, so only
// a lost record or a client that stops fails the test.
func TestPausesInPlannedTransfers(t *testing.T) {
	programs := install(t, releasesNamed("librdkafka-2.16.0 Java-4.3.1 franz-go-1.22.5"))
	old := harness.PreviousReleaseBinary(t)
	if !inOwnNetwork(t) {
		return
	}

	report := fmt.Sprintf("The longest time from a send to its acknowledgement in each of %d transfers. The goal is %s.\n\n", transfers, pauseGoal) +
		"| Producer | Lockstep | Median | Longest | Transfers above the goal |\n|---|---|---|---|---|\n"
	var before, now map[string][]time.Duration
	t.Run("previous release", func(t *testing.T) { before = measurePauses(t, old, programs) })
	t.Run("this build", func(t *testing.T) { now = measurePauses(t, &harness.Built, programs) })
	if t.Failed() {
		return
	}
	for _, p := range programs {
		report += pauseRow(p.name(), "previous release", before[p.name()]) + pauseRow(p.name(), "this build", now[p.name()])
	}
	t.Log(report)
}

// measurePauses returns each producer's longest pause in each transfer.
func measurePauses(t *testing.T, lockstep *harness.Program, programs []program) map[string][]time.Duration {
	c, f := migrateFleet(t, lockstep, programs, 20*time.Millisecond)
	f.wantAllToContinue("after the migration")

	var starts []time.Time
	for i := range transfers {
		group, to := nextTransfer(t, c.Cluster, i)
		starts = append(starts, time.Now())
		transfer(t, c.Cluster, group, to)
		harness.Pause(t.Context(), transferEvery)
	}
	end := time.Now()
	f.wantAllToContinue("after the transfers")
	stored := f.finish()
	f.wantNoLoss(stored)

	pauses := map[string][]time.Duration{}
	for _, a := range f.apps {
		longest := make([]time.Duration, transfers)
		for _, e := range a.with(producer, "ok") {
			record := stored.find(a.name(), e)
			if record == nil || e.At.Before(starts[0]) || record.Timestamp.After(end) {
				continue
			}
			// A record's timestamp is the time of its send. It counts for the last transfer that began before it.
			next, _ := slices.BinarySearchFunc(starts, record.Timestamp, time.Time.Compare)
			i := max(next-1, 0)
			longest[i] = max(longest[i], e.At.Sub(record.Timestamp))
		}
		pauses[a.name()] = longest
		t.Logf("%s: %v", a.name(), longest)
	}
	return pauses
}

// nextTransfer chooses one Raft group after the other, and the node after its leader.
func nextTransfer(t *testing.T, c *harness.Cluster, turn int) (group, to int) {
	group = turn % raftGroups
	status, err := c.Node(1).Status(t.Context())
	check(t, err)
	return group, status.Leaders()[group]%len(c.Nodes) + 1
}

func transfer(t *testing.T, c *harness.Cluster, group, to int) {
	c.Node(1).Must(t, "transfer", "--group", strconv.Itoa(group), "--to", strconv.Itoa(to))
}

func pauseRow(name, build string, pauses []time.Duration) string {
	sorted := slices.Sorted(slices.Values(pauses))
	within, _ := slices.BinarySearch(sorted, pauseGoal+1)
	return fmt.Sprintf("| %s | %s | %.2f s | %.2f s | %d |\n", name, build, sorted[len(sorted)/2].Seconds(), slices.Max(sorted).Seconds(), len(sorted)-within)
}
