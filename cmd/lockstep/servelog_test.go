package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/internal/sys/watch"
)

// fullPipe returns a pipe that takes nothing more until it is read.
func fullPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err == nil {
		t.Cleanup(func() { _, _ = r.Close(), w.Close() })
		err = w.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
	}
	for err == nil {
		_, err = w.WriteString("\n")
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	return r, w
}

// startTo starts the node with its output on a file.
func (n *loneNode) startTo(out *os.File) {
	n.t.Helper()
	n.cmd, n.exited = exec.Command(n.bin, "serve", "--config", n.config), make(chan struct{})
	n.cmd.Stdout, n.cmd.Stderr = out, out
	if err := errors.Join(n.cmd.Start(), out.Close()); err != nil {
		n.t.Fatal(err)
	}
	go func() {
		defer close(n.exited)
		_ = n.cmd.Wait() // the exit code says it
	}()
	n.t.Cleanup(func() {
		_ = n.cmd.Process.Kill()
		<-n.exited
	})
}

// awaitMetric waits until the node's metrics have a line that begins with prefix, and does not end with 0.
func (n *loneNode) awaitMetric(prefix string) {
	n.t.Helper()
	for end := time.Now().Add(patience); time.Now().Before(end) && !watch.Closed(n.exited); watch.Pause(n.t.Context(), 50*time.Millisecond) {
		resp, err := (&http.Client{Timeout: patience}).Get(fmt.Sprintf("http://%s/metrics", n.admin))
		if err != nil {
			continue
		}
		text, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		for line := range strings.SplitSeq(string(text), "\n") {
			if strings.HasPrefix(line, prefix) && !strings.HasSuffix(line, " 0") {
				return
			}
		}
	}
	n.t.Fatalf("%s stays 0", prefix)
}

func TestNodeRunsWithoutItsLogOutput(t *testing.T) {
	t.Parallel()
	bin := buildLockstep(t)
	t.Run("blocked", func(t *testing.T) {
		t.Parallel()
		n := newLoneNode(t, bin)
		_, w := fullPipe(t)
		n.startTo(w)
		n.awaitMetric("lockstep_raft_leader_changes_total")
		n.stop()
	})
	t.Run("closed", func(t *testing.T) {
		t.Parallel()
		n := newLoneNode(t, bin)
		r, w := fullPipe(t)
		_ = r.Close()
		n.startTo(w)
		n.awaitMetric("lockstep_log_lines_dropped_total")
		n.stop()
	})
	t.Run("blocked at a failure", func(t *testing.T) {
		t.Parallel()
		n := newLoneNode(t, bin)
		writeFile(t, n.dataDir+"/identity.json", []byte("{"))
		_, w := fullPipe(t)
		n.startTo(w)
		select {
		case <-n.exited:
		case <-time.After(patience):
			t.Fatal("the node does not end")
		}
		if status := n.cmd.ProcessState.Sys().(syscall.WaitStatus); status.ExitStatus() != exitFailed {
			t.Errorf("it ended with %v", n.cmd.ProcessState)
		}
	})
}
