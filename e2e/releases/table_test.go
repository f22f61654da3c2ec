//go:build e2e

package releases

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lockstep/e2e/harness"
)

// section is the part of docs/reference/compat.md that this test writes.
func (c comparison) section(kafkaVersion string) string {
	return harness.OldClientsHeading + fmt.Sprintf(`
%s runs an application on each release below, with producers, a consumer in a group and a transactional producer. All run with default settings, first on a native cluster of Apache Kafka %s and then on Lockstep. They start on a single broker, and keep running through the migration, a drain, a kill, a rolling restart, a replaced machine, a deleted topic, and that topic's creation under the same name.

"Yes" means that every client continues on Lockstep wherever it continues on Kafka, loses no record, and sends at most %d times as many requests while idle. On Kafka too, many releases have a client that stops when its topic is deleted or created again, and a producer whose default is %s can lose acknowledged records when a leader changes. [The test's README](../../e2e/releases/README.md) has the method, and [its list of releases](../../e2e/releases/list_test.go) has their known bugs.

%s
`, "`make old-clients`", kafkaVersion, requestFactor, "`acks=1`", c.libraryTable())
}

// libraryTable has a row for each library. A release that does worse on Lockstep gets a row of its own.
func (c comparison) libraryTable() string {
	type row struct{ library, verdict string }
	var rows []row
	versions := make(map[row][]string)
	for _, r := range c.releases {
		key := row{r.library, c.verdict(r)}
		if versions[key] == nil {
			rows = append(rows, key)
		}
		versions[key] = append(versions[key], r.version)
	}

	var b strings.Builder
	b.WriteString("| Library | Releases | As on Kafka |\n|---|---|---|\n")
	for _, key := range rows {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", key.library, strings.Join(versions[key], ", "), key.verdict)
	}
	return b.String()
}

// table has the details of each release, for the test's log.
func (c comparison) table() string {
	var b strings.Builder
	b.WriteString("| Release | Year | As on Kafka | Idle requests | Fails on Kafka too | Known bug of the release |\n|---|---|---|---|---|---|\n")
	for _, r := range c.releases {
		fmt.Fprintf(&b, "| %s %s | %d | %s | %s | %s | %s |\n", r.library, r.version, r.year, c.verdict(r), c.worstRequests(r), c.failuresOnKafka(r), r.bug)
	}
	return b.String()
}

func (c comparison) verdict(r release) string {
	var failed []string
	for _, step := range namesOf(c.steps) {
		if len(c.stoppedOnlyOnLockstep(r, step)) > 0 || len(c.busierOnLockstep(r, step)) > 0 {
			failed = append(failed, step)
		}
	}
	if len(c.lostOnLockstep(r)) > 0 {
		failed = append(failed, "lost records")
	}

	if len(failed) == 0 {
		return "yes"
	}
	return "**no:** " + strings.Join(failed, ", ")
}

func (c comparison) worstRequests(r release) (text string) {
	worst := 0.0
	for _, step := range namesOf(c.steps) {
		onKafka, onLockstep := c.idleRequests(r, step)
		if ratio := float64(onLockstep) / float64(max(onKafka, 1)); ratio > worst {
			worst = ratio
			text = fmt.Sprintf("%d and %d", onLockstep, onKafka)
		}
	}
	return text
}

func (c comparison) failuresOnKafka(r release) string {
	var failures []string
	running := r.roles()
	for _, role := range r.roles() {
		if step, listed := intermittent[r.part(role)]; listed {
			failures = append(failures, fmt.Sprintf("%s, in some runs: %s", cmp.Or(step, "any step"), strings.ReplaceAll(role, "-", " ")))
			running = slices.DeleteFunc(running, func(other string) bool { return other == role })
		}
	}
	for _, step := range namesOf(c.steps) {
		stopped := slices.DeleteFunc(slices.Clone(running), func(role string) bool { return !c.kafka.stoppedIn(step, r.part(role)) })
		if len(stopped) > 0 {
			failures = append(failures, step+": "+strings.ReplaceAll(strings.Join(stopped, ", "), "-", " "))
		}
		running = slices.DeleteFunc(running, func(role string) bool { return slices.Contains(stopped, role) })
	}
	for _, role := range r.roles() {
		if c.kafka.Losses[r.part(role)] != "" {
			failures = append(failures, "lost records: "+role)
		}
	}
	return strings.Join(failures, "; ")
}
