//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// RunDir makes a directory for one test. It is removed when the test passes;
// when it fails the directory stays and the end of each *.log in it is printed.
func RunDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(os.Getenv("E2E_DIR"), "lockstep-e2e-*")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			if err := os.RemoveAll(dir); err != nil {
				t.Error(err)
			}
			return
		}
		printLogs(t, dir)
	})
	return dir
}

// printLogs prints the end of each *.log below a directory that a failed test leaves.
func printLogs(t *testing.T, dir string) {
	t.Helper()
	t.Logf("data and logs of the failed run are in %s", dir)
	logs, _ := filepath.Glob(filepath.Join(dir, "*", "*.log"))
	tools, _ := filepath.Glob(filepath.Join(dir, "*.log"))
	for _, l := range append(logs, tools...) {
		if strings.HasPrefix(filepath.Base(l), "StorageTool") {
			continue
		}
		n := 60
		if !strings.HasPrefix(filepath.Base(l), "lockstep") {
			n = 8
		}
		t.Logf("--- end of %s\n%s", l, Tail(l, n))
	}
}

// FilesBelow returns the regular files below dir by their paths. Their owner may delete some meanwhile.
func FilesBelow(dir string) (map[string]fs.FileInfo, error) {
	files := map[string]fs.FileInfo{}
	err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) && name != dir {
			return nil
		}
		if err == nil && info.Mode().IsRegular() {
			files[name] = info
		}
		return err
	})
	return files, err
}

// Tail returns the last n lines of a log.
func Tail(path string, n int) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	var lines []string
	for line := range strings.Lines(string(b)) {
		// Kafka prints its whole configuration at every start, indented.
		if !strings.HasPrefix(line, "\t") {
			lines = append(lines, strings.TrimRight(line, "\n"))
		}
	}
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

var reserved sync.Map // keeps the sockets of ReservePort open

// ReservePort keeps FreePort, also that of other processes, from giving a port away until this
// process ends. It holds the UDP port of that number, and reports false if that is held already.
func ReservePort(port int) bool {
	c, err := net.ListenPacket("udp", Loopback(port))
	if err == nil {
		reserved.Store(c, nil)
	}
	return err == nil
}

// FreePort returns a TCP port of 127.0.0.1 that is free and stays so while its
// owner is down: it lies below the range from which Linux takes the ports of
// outgoing connections (32768 and up), which port 0 would not.
func FreePort(t *testing.T) int {
	t.Helper()
	port, err := TakePort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// TakePort is FreePort for callers without a test at hand.
func TakePort() (int, error) {
	for range 1000 {
		port := 12000 + rand.IntN(20000)
		if !ReservePort(port) {
			continue
		}
		ln, err := net.Listen("tcp", Loopback(port))
		if err != nil {
			continue
		}
		return port, ln.Close()
	}
	return 0, errors.New("no free port on 127.0.0.1")
}

func Loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// WaitFor asks probe at every tick until it returns nil, and fails the test
// with probe's last error when timeout passes first. It is for states of other
// processes, which offer no channel to wait on.
func WaitFor(t *testing.T, what string, timeout time.Duration, probe func(ctx context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := WaitUntil(ctx, 100*time.Millisecond, probe); err != nil {
		t.Fatalf("wait for %s: %v", what, err)
	}
}

// WaitUntil is WaitFor for callers that want the error.
func WaitUntil(ctx context.Context, every time.Duration, probe func(ctx context.Context) error) error {
	start := time.Now()
	tick := time.NewTicker(every)
	defer tick.Stop()
	var last error
	for {
		err := probe(ctx)
		if err == nil {
			return nil
		}
		// An error that only says that time is up would hide the cause. A
		// connection's deadline may be noticed before the context's.
		deadline, bounded := ctx.Deadline()
		if over := ctx.Err() != nil || bounded && time.Until(deadline) <= 0; !over || last == nil {
			last = err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("not after %s: %w", time.Since(start).Round(100*time.Millisecond), last)
		}
	}
}
