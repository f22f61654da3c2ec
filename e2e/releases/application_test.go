//go:build e2e

package releases

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const (
	partitions        = 3 // of an application's own topic, and of transactionsTopic; its second topic has one
	transactionsTopic = "payments"
)

// application is a running program. It belongs to the test's goroutine.
type application struct {
	program
	proc   *harness.Process
	said   *harness.Lines
	parsed int // lines
	events map[string][]harness.OrdinaryEvent
}

func (r release) secondTopic() string { return r.name() + "-second" }

// startApplication also writes the program's output to a file in dir. name is that of the consumer group, and begins with the
// library's. env may replace the topics.
func startApplication(t *testing.T, p program, name, dir string, addrs, env []string) *application {
	a := &application{program: p, said: harness.NewLines(), events: map[string][]harness.OrdinaryEvent{}}
	output, err := os.Create(filepath.Join(dir, name+".txt"))
	check(t, err)
	cmd := harness.CommandTo(io.MultiWriter(a.said, output), p.command[0], slices.Concat(p.command[1:], []string{strings.Join(addrs, ","), name})...)
	cmd.Env = slices.Concat(os.Environ(), p.env, []string{"ORDINARY_TOPIC=" + p.name(), "ORDINARY_SECOND_TOPIC=" + p.secondTopic()}, env)

	a.proc, err = harness.StartProcess(p.name(), cmd)
	check(t, err)
	t.Cleanup(func() {
		check(t, a.proc.Kill9())
		check(t, output.Close())
	})
	return a
}

// of returns what a role has printed so far.
func (a *application) of(role string) []harness.OrdinaryEvent {
	for _, line := range a.said.Snapshot()[a.parsed:] {
		a.parsed++
		if e, ok := harness.ParseOrdinary(line); ok {
			a.events[e.Role] = append(a.events[e.Role], e)
		}
	}
	return a.events[role]
}

// with returns a role's events of one kind.
func (a *application) with(role, what string) []harness.OrdinaryEvent {
	return slices.DeleteFunc(slices.Clone(a.of(role)), func(e harness.OrdinaryEvent) bool { return e.What != what })
}

// continues reports whether a role has used each of its partitions since then, or has committed two transactions.
func (a *application) continues(role string, since time.Time) bool {
	used := map[int32]bool{}
	successes := 0
	for _, e := range slices.Backward(a.of(role)) {
		if e.At.Before(since) {
			break
		}
		if e.What == "ok" {
			used[e.Partition] = true
			successes++
		}
	}

	if role == producer || role == consumer {
		return len(used) == partitions
	}
	return successes >= 2
}

// lastWords describes a role that does not continue.
func (a *application) lastWords(role string) string {
	if a.proc.Exited() {
		return fmt.Sprintf("the process has ended (%v)", a.proc.Err)
	}

	last := map[int32]string{}
	problem := "none"
	for _, e := range a.of(role) {
		if e.What == "ok" {
			last[e.Partition] = e.At.Format(time.TimeOnly)
		} else {
			problem = fmt.Sprintf("%s %s %.200s", e.At.Format(time.TimeOnly), e.What, e.Text)
		}
	}
	return fmt.Sprintf("last success by partition: %v; last error: %s", last, problem)
}
