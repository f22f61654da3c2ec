package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/internal/demo"
	"lockstep/internal/demo/drill"
)

// killLeaderArgs are kill-leader's for this demo.
func (d *runningDemo) killLeaderArgs(more ...string) []string {
	return append([]string{"demo", "kill-leader", "--data-dir", d.dir,
		"--kafka-ports", commas(d.kafka), "--admin-ports", commas(d.admin)}, more...)
}

// TestKillLeader is what the first five minutes end with: on a demo that runs,
// and on one of its own, which is interrupted in the middle.
func TestKillLeader(t *testing.T) {
	t.Parallel()
	bin := buildLockstep(t)
	ports := testPorts(t, 6)
	dir := filepath.Join(t.TempDir(), "demo")
	d := startDemo(t, bin, dir, ports[:3], ports[3:])
	d.out.await(t, patience, `(?m)^ready .*`)
	nodes, brokers := d.pids()
	if fi, err := os.Stat(filepath.Join(dir, "control.json")); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("the control file: %v, %v", fi, err)
	}

	// One node is dead already, as a drill that was killed leaves it.
	if err := syscall.Kill(nodes[1], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	d.out.await(t, patience, `(?m)^node 2 .* start it again with: `)
	second := mistake{args: []string{"demo", "--data-dir", dir, "--kafka-ports", commas(d.kafka), "--admin-ports", commas(d.admin)},
		code: exitFailed, says: []string{"a demo runs there already: " + dir, loopback(d.kafka[0]), "or name another --data-dir"}}
	second.check(t, bin)
	cmd := exec.CommandContext(t.Context(), bin, d.killLeaderArgs("-o", "json")...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	raw, err := cmd.Output()
	t.Logf("kill-leader: %v\n%s%s", err, raw, &stderr)
	var r drill.Result
	if jsonErr := json.Unmarshal(raw, &r); err != nil || jsonErr != nil {
		t.Fatalf("exit %v, %v", err, jsonErr)
	}
	if !r.OK() || r.Acknowledged < 500 || len(r.Brokers) != demo.Nodes || r.Pause <= 0 || r.NewLeader == r.Killed {
		t.Errorf("%+v", r)
	}
	for _, b := range r.Brokers {
		if b.Records < r.Acknowledged {
			t.Errorf("%d acknowledged, and on the broker of node %d are %d", r.Acknowledged, b.Node, b.Records)
		}
	}
	// Real processes died, and only those of one node.
	for i := range demo.Nodes {
		alive := int32(i+1) != r.Killed
		for _, pid := range []int{nodes[i], brokers[i]} {
			if pid == nodes[1] {
				continue // dead before
			}
			if err := syscall.Kill(pid, 0); (err == nil) != alive {
				t.Errorf("node %[3]d was killed; process %[1]d of node %[2]d: %[4]v", pid, i+1, r.Killed, err)
			}
		}
	}
	if !strings.Contains(stderr.String(), "node 2 or its broker is dead: starting it") {
		t.Error("no message that node 2 was started")
	}
	d.verifySays(true, 3)
	d.stop()
	gone(t, slices.Concat(nodes, brokers)...)
	if _, err := os.Stat(filepath.Join(dir, "control.json")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the control file of a demo that was stopped: %v", err)
	}
	d.interruptedDrill()
}

// TestKillLeaderWithAWitness: the witness that was dead is started, and with it one broker goes on.
func TestKillLeaderWithAWitness(t *testing.T) {
	if testing.Short() {
		t.Skip("long: starts a cluster of processes")
	}

	t.Parallel()
	bin := buildLockstep(t)
	ports := testPorts(t, 6)
	d := startDemo(t, bin, filepath.Join(t.TempDir(), "demo"), ports[:3], ports[3:], "--witness")
	d.out.await(t, patience, `(?m)^ready .*Kafka on [^,]*, [^,]*$`)
	pid, err := strconv.Atoi(d.out.await(t, patience, `(?m)^  node 3 +witness .* pid (\d+)$`)[1])
	if err == nil {
		err = syscall.Kill(pid, syscall.SIGKILL)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.out.await(t, patience, `(?m)^node 3 .* start it again with: `)
	cmd := exec.CommandContext(t.Context(), bin, d.killLeaderArgs("-o", "json")...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	raw, err := cmd.Output()
	var r drill.Result
	if err = errors.Join(err, json.Unmarshal(raw, &r)); err != nil || !r.OK() || len(r.Brokers) != 2 || r.NewLeader != 3-r.Killed {
		t.Errorf("kill-leader: %v\n%s%s", err, raw, &stderr)
	}
	d.verifySays(true, 3)
	d.stop()
}

func TestDemoBringsATopicBack(t *testing.T) {
	if testing.Short() {
		t.Skip("long: starts a cluster of processes")
	}

	t.Parallel()
	ports := testPorts(t, 6)
	raw, err := exec.CommandContext(t.Context(), buildLockstep(t), "demo", "restore", "--data-dir", filepath.Join(t.TempDir(), "demo"),
		"--kafka-ports", commas(ports[:3]), "--admin-ports", commas(ports[3:])).CombinedOutput()
	if err != nil || !bytes.Contains(raw, []byte("a consumer reads all 1000 records again")) {
		t.Errorf("%v\n%s", err, raw)
	}
}

// interruptedDrill has kill-leader start a demo of its own and presses Ctrl-C
// while a node is dead.
func (d *runningDemo) interruptedDrill() {
	d.t.Helper()
	cmd := exec.Command(d.bin, d.killLeaderArgs()...)
	d.out = newOutput()
	cmd.Stdout, cmd.Stderr = d.out, d.out
	if err := cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // the exit code says it
	}()
	d.out.await(d.t, patience, `ended: signal: killed`)
	nodes, brokers := d.pids()
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		d.t.Fatal(err)
	}
	select {
	case <-exited:
	case <-time.After(patience):
		_ = cmd.Process.Kill()
		d.t.Fatalf("not ended after Ctrl-C\n%s", d.out)
	}
	if code := cmd.ProcessState.ExitCode(); code != exitFailed || !strings.Contains(d.out.String(), "not finished") {
		d.t.Errorf("exit %d\n%s", code, d.out)
	}
	if strings.Contains(d.out.String(), "stays dead") {
		d.t.Errorf("the drill waited for a demo that was stopping to start a node\n%s", d.out)
	}
	gone(d.t, slices.Concat(nodes, brokers)...)
}
