//go:build e2e

package harness

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// CommitSync is a running testdata/CommitSyncConsumer.java.
type CommitSync struct {
	proc   *Process
	stdout *Lines
	stderr *Lines
}

func StartCommitSync(t *testing.T, dir string, bootstrap []string, topic string) *CommitSync {
	t.Helper()
	dist := Kafka(t)
	javac := exec.Command("javac", "-d", dir, "-cp", dist.Libs+"/*", "testdata/CommitSyncConsumer.java")
	if out, err := javac.CombinedOutput(); err != nil {
		t.Fatalf("compile the Java consumer: %v\n%s", err, out)
	}
	j := &CommitSync{stdout: NewLines(), stderr: NewLines()}
	flags := dist.JVMFlags(256, filepath.Join(dir, "CommitSyncConsumer.log"))
	flags[len(flags)-1] += ":" + dir // the class path is the last of the flags
	cmd := exec.Command(dist.Java, append(flags, "CommitSyncConsumer", strings.Join(bootstrap, ","), "commit-sync", topic)...)
	cmd.Stdout, cmd.Stderr = j.stdout, j.stderr
	var err error
	if j.proc, err = StartProcess("CommitSyncConsumer", cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := j.proc.Kill9(); err != nil {
			t.Error(err)
		}
	})
	return j
}

// WaitFor returns when ok holds of the consumer's output, within 90 s: the
// group's session timeout of 45 s may have to pass when its coordinator died.
func (j *CommitSync) WaitFor(t *testing.T, h *History, when string, ok func([]string) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	err := j.stdout.WaitFor(ctx, func(all []string) bool { return ok(all) || j.proc.Exited() })
	if err != nil || j.proc.Exited() {
		all := j.stdout.Snapshot()
		t.Fatalf("Java consumer %s: %v, ended %t; it saw %d records before and %d after the kill of %v\n%s\n%s", when, err, j.proc.Exited(),
			RecordsSeen(all, "before"), RecordsSeen(all, "after"), h.Ends(), strings.Join(all[max(0, len(all)-10):], "\n"), LastBytes(j.stderr.Text(), 3000))
	}
}

func (j *CommitSync) Stop(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := j.proc.Stop(ctx); err != nil {
		t.Error(err)
	}
}

// RecordsSeen counts the different records of one producer that were printed.
// A group that lost its coordinator may rightly be given records again.
func RecordsSeen(all []string, producer string) int {
	seen := map[string]bool{}
	for _, line := range all {
		if f := strings.Fields(line); len(f) == 4 && f[0] == "record" && strings.HasPrefix(f[3], producer+"/") {
			seen[f[3]] = true
		}
	}
	return len(seen)
}

// CommittedAfterLast tells whether a commit succeeded after the last record.
func CommittedAfterLast(all []string) bool {
	for _, a := range slices.Backward(all) {
		if a == "committed" {
			return true
		}
		if strings.HasPrefix(a, "record ") {
			return false
		}
	}
	return false
}
