package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"lockstep/fsm"
	"lockstep/internal/admin/inventory"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

func TestUpgradeIsCheckedUntilItIsComplete(t *testing.T) {
	pending := []Check{{"pending", func(context.Context) []Finding { return ok("looked back") }}}
	examine := func(level int, err error, findings ...finding.Finding) []Finding {
		st := status.Cluster{FeatureLevel: level, Findings: findings, Nodes: []status.Node{{ID: 1, Alive: true, Version: "1.5.0"}, {ID: 2}}}
		return upgradeCheck(func(context.Context) (status.Cluster, error) { return st, err }, pending).Run(t.Context())
	}
	restoring := finding.New(finding.Restoring, "the backup is being restored")

	has(t, examine(fsm.MinServingLevel-1, nil), Error, "node 1 runs 1.5.0, node 2 is down")
	has(t, examine(fsm.MinServingLevel, nil), Warning, "the cluster has feature level")
	has(t, examine(fsm.MinServingLevel, nil), OK, "looked back")
	has(t, examine(fsm.MinServingLevel, nil, restoring), Warning, "a restore has not finished")
	has(t, examine(fsm.FeatureLevel+1, nil), Warning, "the cluster has feature level")
	has(t, examine(0, nil), Unknown, "feature level")
	has(t, examine(0, syscall.ECONNREFUSED), Unknown, "feature level")
	if found := examine(fsm.FeatureLevel, nil, restoring); len(found) != 1 || found[0].Severity != OK {
		t.Errorf("an upgraded cluster: %+v", found)
	}
}

func TestStreamsGroupsOnAnOldBroker(t *testing.T) {
	examine := func(groupType string, errList error, isSafe bool, errBroker error) []Finding {
		list := func(context.Context) (inventory.GroupList, error) {
			return inventory.GroupList{Groups: []inventory.Group{{Name: "counts", Type: groupType}}}, errList
		}
		return streamsGroupsCheck(list, func(context.Context) (bool, error) { return isSafe, errBroker }).Run(t.Context())
	}
	down := errors.New("down")

	has(t, examine("classic", nil, false, nil), OK, "no streams group")
	has(t, examine("streams", nil, true, nil), OK, "can take over")
	has(t, examine("streams", nil, false, nil), Warning, "4.2.1")
	has(t, examine("streams", nil, false, down), Unknown, "down")
	has(t, examine("classic", down, true, nil), Unknown, "down")
}

func TestOffsetOverflowInKafkasLog(t *testing.T) {
	dir := t.TempDir()
	kafka := exec.CommandContext(t.Context(), "sh", "-c", "echo; read line", "-Dkafka.logs.dir="+dir)
	input, errIn := kafka.StdinPipe()
	output, errOut := kafka.StdoutPipe()
	if err := errors.Join(errIn, errOut, kafka.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(input.Close(), kafka.Wait()) }() // read fails at the end of its input
	if _, err := output.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}

	check := offsetOverflowCheck(func() (int, error) { return kafka.Process.Pid, nil })
	has(t, check.Run(t.Context()), Unknown, "no server.log")

	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("server.log", "INFO started\n")
	has(t, check.Run(t.Context()), OK, "offset overflow")
	write("log-cleaner.log.2026-01-02-03", "INFO cleaning\nLogSegmentOffsetOverflowException: orders-0\n")
	has(t, check.Run(t.Context()), Warning, "orders-0")

	has(t, offsetOverflowCheck(func() (int, error) { return os.Getpid(), nil }).Run(t.Context()), Unknown, "-Dkafka.logs.dir")
}

func TestTruncatedGapInTheJournal(t *testing.T) {
	has(t, truncatedGapFindings("", errors.New("no journal")), Unknown, "no journal")
	has(t, truncatedGapFindings("", nil), OK, "no truncated log")
	has(t, truncatedGapFindings("every broker refuses a committed batch: offset=7", nil), Warning, "offset=7")
}

func TestFilesOfRootAreFound(t *testing.T) {
	file := func(uid uint32, mode fs.FileMode) *fstest.MapFile {
		return &fstest.MapFile{Mode: mode, Sys: &syscall.Stat_t{Uid: uid}}
	}
	files := fstest.MapFS{
		"raft":          file(100, fs.ModeDir|0o700),
		"raft/1.wal":    file(100, 0o600),
		"on-a-share":    file(0, 0o666),
		".doctor-1":     file(0, 0o600),
		"lost+found":    file(0, fs.ModeDir|0o700),
		"lost+found/12": file(0, 0o600),
	}
	has(t, rootFileFindings(t.Context(), files, "/data", "lockstep"), OK, "/data")

	files["raft/2.wal"] = file(0, 0o644)
	found := rootFileFindings(t.Context(), files, "/data", "lockstep")
	has(t, found, Warning, "/data/raft/2.wal")
	if slices.ContainsFunc(found, func(f Finding) bool { return f.Severity == OK }) {
		t.Errorf("the check also counts as passed: %+v", found)
	}

	has(t, rootFileFindings(t.Context(), os.DirFS(filepath.Join(t.TempDir(), "gone")), "/gone", "lockstep"), Unknown, "/gone")
}

func TestClusterOfOneIsToldThatItsRestartIsFinal(t *testing.T) {
	for _, level := range []int{fsm.MinServingLevel - 1, fsm.MinServingLevel} {
		found := levelFindings(&status.Cluster{FeatureLevel: level, Nodes: []status.Node{{ID: 1, Alive: true}}})
		if len(found) != 1 || found[0].Severity != Warning || !strings.Contains(found[0].Why, "cannot downgrade") {
			t.Errorf("level %d: %+v", level, found)
		}
	}
}
