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
%s runs an application on each release below, with producers, a consumer in a group and a transactional producer. All run at once with default settings, first on a native cluster of Apache Kafka %s and then on Lockstep. They start on a single broker, and keep running through the migration, a drain, a kill, a rolling restart, a replaced machine, a deleted topic, and that topic's creation under the same name. [The test's README](../../e2e/releases/README.md) has the details.

- **As on Kafka** says "yes" if every client continues on Lockstep wherever it continues on Kafka, loses no record, and sends at most %d times as many requests while idle.
- **Idle requests** are those of %.0f seconds on Lockstep and on Kafka, after the step in which Lockstep compares worst.
- **Fails on Kafka too** names the clients that had not continued on the native cluster %.0f seconds after the others, and the first step in which that happened. The second producer and the second consumer are those of the deleted topic. A producer whose default is %s can lose acknowledged records on Kafka when a leader changes.

%s
`, "`make old-clients`", kafkaVersion, requestFactor, idleFor.Seconds(), kafkaLimit.Seconds(), "`acks=1`", c.table())
}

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
