//go:build e2e

package reboots

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// roles has the number of partitions on which each part of an application reports.
var roles = map[string]int{"producer": partitions, "consumer": partitions, "transactions": 1}

// application is one of the programs with default settings that compat/README.md describes. Its name is also that of
// its group and its transactional id, and begins each of its records.
type application struct {
	name string
	said *harness.Lines
	proc *harness.Process
	// distrusted has, by role, the time from which the reports need not hold, because the cluster was about to be lost.
	distrusted map[string]time.Time
}

// startApplications returns when one application of each library works, and has committed offsets.
func (s *site) startApplications() {
	s.t.Helper()
	for _, library := range s.libraries {
		a := &application{name: fmt.Sprintf("%s-%d", library, len(s.ledger.applications)), said: harness.NewLines(), distrusted: map[string]time.Time{}}
		cmd := s.applicationCommand(library, a.name)
		cmd.Stdout, cmd.Stderr = a.said, a.said

		var err error
		a.proc, err = harness.StartProcess(a.name, cmd)
		check(s.t, err)
		s.t.Cleanup(func() {
			check(s.t, errors.Join(a.proc.Kill9(), os.WriteFile(filepath.Join(s.dir, a.name+".txt"), []byte(a.said.Text()), 0o644)))
		})
		s.running = append(s.running, a)
		s.ledger.applications = append(s.ledger.applications, a)
	}

	s.awaitApplications("after their start")
	for _, a := range s.running {
		s.eventually("a commit of "+a.name, shop, func(ctx context.Context, cl *kgo.Client) error {
			committed, err := committedOffsets(ctx, cl, a.name)
			if err == nil && !committed.reach(offsets{}) {
				err = fmt.Errorf("it has committed %v", committed)
			}
			return err
		})
	}
	s.verifyCommits("after the applications' start")
}

func (s *site) applicationCommand(library, name string) *exec.Cmd {
	switch library {
	case "librdkafka":
		return exec.Command(s.python, "-B", "compat/python/ordinary.py", bootstrap, name)
	case "Java":
		dist := harness.Kafka(s.t)
		args := append(dist.JVMFlags(256, filepath.Join(s.dir, name+".log")), "compat/java/Ordinary.java", bootstrap, name)
		if s.ca != nil {
			args = append(args, s.javaLogin())
		}
		return exec.Command(dist.Java, args...)
	}

	program := filepath.Join(s.dir, "ordinary")
	if _, err := os.Stat(program); err != nil {
		onHost(s.t, "go", "build", "-tags", "e2e", "-o", program, "./compat/ordinary")
	}
	return exec.Command(program, bootstrap, name)
}

// awaitApplications returns when each running application has used every partition in every role since the call.
func (s *site) awaitApplications(when string) {
	s.t.Helper()
	since := time.Now()
	harness.WaitFor(s.t, "the applications "+when, patience, func(context.Context) (idle error) {
		for _, a := range s.running {
			if a.proc.Exited() {
				s.t.Fatalf("%s has ended %s:\n%s", a.name, when, harness.LastBytes(a.said.Text(), 2000))
			}
			for role := range roles {
				idle = errors.Join(idle, a.busySince(role, since))
			}
		}
		return idle
	})
}

// killApplications leaves their transactions open, and their members in the groups.
func (s *site) killApplications() {
	s.t.Helper()
	for _, a := range s.running {
		check(s.t, a.proc.Kill9())
	}
}

// stopApplications kills the applications, and aborts their open transactions as their next start would.
func (s *site) stopApplications() {
	s.t.Helper()
	s.killApplications()
	for _, a := range s.running {
		s.eventually("a new epoch of "+a.name, shop, func(ctx context.Context, cl *kgo.Client) error {
			_, _, err := cl.ProducerID(ctx)
			return err
		}, kgo.TransactionalID(a.name))
	}
	s.running = nil
}

// events returns what a role has reported so far.
func (a *application) events(role string) (events []harness.OrdinaryEvent) {
	from, isDistrusted := a.distrusted[role]
	for _, line := range a.said.Snapshot() {
		e, ok := harness.ParseOrdinary(line)
		if ok && e.Role == role && (!isDistrusted || e.At.Before(from)) {
			events = append(events, e)
		}
	}
	return events
}

func (a *application) distrust(from time.Time, roles ...string) {
	for _, role := range roles {
		a.distrusted[role] = from
	}
}

// position returns the offsets after all records that the consumer has read.
func (a *application) position() (next offsets) {
	for _, line := range a.said.Snapshot() {
		if e, ok := harness.ParseOrdinary(line); ok && e.Role == "consumer" && e.What == "ok" {
			next[e.Partition] = max(next[e.Partition], e.Offset+1)
		}
	}
	return next
}

func (a *application) busySince(role string, since time.Time) error {
	used, lastError := map[int32]bool{}, "none"
	for _, e := range a.events(role) {
		switch {
		case e.What == "ok" && e.At.After(since):
			used[e.Partition] = true
		case e.What == "failed" || e.What == "renewed":
			lastError = e.At.Format(time.TimeOnly) + " " + e.Text
		}
	}

	if len(used) < roles[role] {
		return fmt.Errorf("%s %s uses %d of %d partitions; its last error: %.300s", a.name, role, len(used), roles[role], lastError)
	}
	return nil
}

// longestPause is the longest time between two acknowledgements that ended after since.
func (a *application) longestPause(since time.Time) (longest time.Duration) {
	var last time.Time
	for _, e := range a.events("producer") {
		if e.What != "ok" {
			continue
		}
		if !last.IsZero() && e.At.After(since) {
			longest = max(longest, e.At.Sub(last))
		}
		last = e.At
	}
	return longest.Round(100 * time.Millisecond)
}

func (s *site) logPauses(during string, since time.Time) {
	s.t.Helper()
	for _, a := range s.running {
		s.t.Logf("the producer of %s paused for %s during %s", a.name, a.longestPause(since), during)
	}
}
