package embedded

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/demo/child"
)

const testWait = 30 * time.Second

// The test binary is also the child process. roleEnv names its role.
const (
	roleEnv = "LOCKSTEP_EMBEDDED_TEST_ROLE"
	dirEnv  = "LOCKSTEP_EMBEDDED_TEST_DIR"
)

func TestMain(m *testing.M) {
	switch os.Getenv(roleEnv) {
	case "":
		os.Exit(m.Run())
	case "broker":
		ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer cancel()
		exit(Run(ctx, Config{Listen: "127.0.0.1:0", DataDir: os.Getenv(dirEnv), Ready: os.Stdout, Parent: os.Stdin, Logger: hclog.NewNullLogger()}))
	case "stubborn": // ignores SIGTERM
		signal.Ignore(syscall.SIGTERM)
		fmt.Fprintln(os.Stdout, "ready 127.0.0.1:1")
		<-time.After(time.Hour) // without cgo, the runtime takes an empty select for a deadlock
	case "failing":
		os.Exit(3)
	case "silent":
		_, _ = io.Copy(io.Discard, os.Stdin)
	case "parent": // starts a broker, prints its address and waits to be killed
		_, addr, err := StartChild(context.Background(), testCommand("broker", os.Getenv(dirEnv)))
		exit(err)
		fmt.Fprintln(os.Stdout, "ready "+addr)
		<-time.After(time.Hour) // without cgo, the runtime takes an empty select for a deadlock
	}
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// testCommand runs this test binary in another role.
func testCommand(role, dir string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], "-test.run=^$")
	cmd.Env = append(os.Environ(), roleEnv+"="+role, dirEnv+"="+dir)
	cmd.Stderr = os.Stderr
	return cmd
}

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testWait)
	t.Cleanup(cancel)
	return ctx
}

func startChild(t *testing.T, dir string) (*child.Process, string) {
	t.Helper()
	p, addr, err := StartChild(testContext(t), testCommand("broker", dir))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Stop(testWait) })
	return p, addr
}

// appendOnce appends one record with a producer sequence and returns its offset.
func appendOnce(t *testing.T, addr, topic string, seq int32) int64 {
	t.Helper()
	a := broker.NewAppender(broker.Config{BootstrapServer: addr})
	defer a.Close()
	s, err := a.Session(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	result := make(chan broker.Result, 1)
	b := batch(seq)
	s.Append(broker.Append{Topic: topic, Head: [61]byte(b), Body: b[61:]}, func(r broker.Result) { result <- r })
	r := <-result
	if r.Err != nil || r.Code != 0 {
		t.Fatalf("append sequence %d: %+v", seq, r)
	}
	return r.BaseOffset
}

func batch(seq int32) []byte {
	record := []byte{12, 0, 0, 0, 1, 0, 0} // one record: null key, empty value
	b := kmsg.NewRecordBatch()
	b.Length = int32(49 + len(record))
	b.PartitionLeaderEpoch = -1
	b.Magic = 2
	b.ProducerID, b.FirstSequence, b.NumRecords = 1<<40, seq, 1
	b.Records = record
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

func createTopic(t *testing.T, addr, topic string) {
	t.Helper()
	a := broker.NewAdmin(broker.Config{BootstrapServer: addr})
	defer a.Close()
	if _, err := a.CreateTopic(testContext(t), topic, 1, nil); err != nil {
		t.Fatal(err)
	}
}

// A clean stop keeps records, topic ids and the producers' sequence windows.
func TestChildStopKeepsEverything(t *testing.T) {
	dir := t.TempDir()
	first, addr := startChild(t, dir)
	createTopic(t, addr, "kept")
	before := topicID(t, addr, "kept")
	for seq := range int32(3) {
		// The first sequence need not be 0.
		if got := appendOnce(t, addr, "kept", 5+seq); got != int64(seq) {
			t.Fatalf("sequence %d at offset %d", 5+seq, got)
		}
	}
	for range 2 {
		if err := first.Stop(testWait); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-first.Done():
	default:
		t.Fatal("Stop returned before the process ended")
	}
	_, addr = startChild(t, dir)
	if got := appendOnce(t, addr, "kept", 7); got != 2 {
		t.Fatalf("repeat of the last after a restart at offset %d, want 2", got)
	}
	if got := appendOnce(t, addr, "kept", 8); got != 3 {
		t.Fatalf("next after a restart at offset %d, want 3", got)
	}
	if after := topicID(t, addr, "kept"); after != before || after == [16]byte{} {
		t.Fatalf("topic id %x after a restart, was %x", after, before)
	}
}

func topicID(t *testing.T, addr, topic string) [16]byte {
	t.Helper()
	a := broker.NewAdmin(broker.Config{BootstrapServer: addr})
	defer a.Close()
	info, err := a.Topic(testContext(t), topic)
	if err != nil {
		t.Fatal(err)
	}
	return info.UUID
}

// If the parent is killed, the broker stops cleanly.
func TestChildDiesWithItsParent(t *testing.T) {
	dir := t.TempDir()
	parent, addr, err := StartChild(testContext(t), testCommand("parent", dir))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = parent.Stop(testWait) }()
	createTopic(t, addr, "kept")
	appendOnce(t, addr, "kept", 0)
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	parent.Kill()
	_ = conn.SetReadDeadline(time.Now().Add(testWait))
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the broker still runs after its parent was killed: %v", err)
	}
	// The next broker waits until the first has written its state.
	_, addr = startChild(t, dir)
	if got := appendOnce(t, addr, "kept", 0); got != 0 {
		t.Fatalf("repeat at offset %d, want 0", got)
	}
}

func TestChildIsKilledWhenItDoesNotStop(t *testing.T) {
	c, _, err := StartChild(testContext(t), testCommand("stubborn", ""))
	if err != nil {
		t.Fatal(err)
	}
	if c.Ended() {
		t.Fatalf("running child: %s", c.ExitStatus())
	}
	if err := c.Stop(50 * time.Millisecond); err == nil || c.ExitStatus() != "signal: killed" {
		t.Fatal("no error after the child was killed")
	}
}

func TestChildNotReady(t *testing.T) {
	if _, _, err := StartChild(testContext(t), testCommand("failing", "")); !errors.Is(err, ErrNotReady) {
		t.Fatalf("child that exits at once: %v", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	if _, _, err := StartChild(ctx, testCommand("silent", "")); !errors.Is(err, ErrNotReady) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("silent child: %v", err)
	}
	if _, _, err := StartChild(testContext(t), exec.Command("/nowhere/to/be/found")); err == nil {
		t.Fatal("a missing program was started")
	}
}

// runBroker runs a broker in this process.
func runBroker(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	pr, pw := io.Pipe()
	done := make(chan error, 1)
	dir := t.TempDir()
	go func() {
		done <- Run(ctx, Config{Listen: "127.0.0.1:0", DataDir: dir, Ready: pw, Logger: hclog.NewNullLogger()})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	buf := make([]byte, 100)
	n, err := pr.Read(buf)
	if err != nil {
		t.Fatal(err)
	}
	addr, ok := strings.CutPrefix(strings.TrimSpace(string(buf[:n])), readyPrefix)
	if !ok {
		t.Fatalf("ready line %q", buf[:n])
	}
	return addr
}

func TestRunNeedsDataDir(t *testing.T) {
	if err := Run(testContext(t), Config{Listen: "127.0.0.1:0"}); !errors.Is(err, ErrNoDataDir) {
		t.Fatal(err)
	}
}

// A malformed request only ends its own connection.
func TestGuard(t *testing.T) {
	addr := runBroker(t)
	for name, in := range map[string][]byte{
		"unknown key":     {0, 0, 0, 10, 3, 0xe7, 0, 0, 0, 0, 0, 1, 0xff, 0xff},
		"unknown version": {0, 0, 0, 10, 0, 3, 0, 99, 0, 0, 0, 1, 0xff, 0xff},
		"negative":        {0, 0, 0, 10, 0, 3, 0xff, 0xff, 0, 0, 0, 1, 0xff, 0xff},
		"HTTP":            []byte("GET / HTTP/1.1\r\n\r\n"),
		"huge":            {0x7f, 0xff, 0xff, 0xff, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff},
		"too short":       {0, 0, 0, 2, 0, 3, 0, 1, 1, 1, 1, 1},
	} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(testWait))
		if _, err := conn.Write(in); err != nil {
			t.Fatal(err)
		}
		n, err := conn.Read(make([]byte, 1))
		if n != 0 || err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: %d bytes, %v, want the connection closed", name, n, err)
		}
		_ = conn.Close()
	}
	createTopic(t, addr, "alive")
	if got := appendOnce(t, addr, "alive", 0); got != 0 {
		t.Fatalf("append after malformed requests at offset %d", got)
	}
}

// Frames arrive unchanged, whatever the size of the reads.
func TestGuardPassesFramesUnchanged(t *testing.T) {
	frames := []byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 8, 0, 3, 0, 1, 9, 9, 9, 9}
	for _, chunk := range []int{1, 3, 64} {
		a, b := net.Pipe()
		go func() {
			for in := frames; len(in) > 0; in = in[min(chunk, len(in)):] {
				_, _ = a.Write(in[:min(chunk, len(in))])
			}
			_ = a.Close()
		}()
		for _, want := range [][]byte{frames[:14], frames[14:]} {
			if got, err := readRequest(b); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("in chunks of %d: %x, %v", chunk, got, err)
			}
		}
	}
}

func FuzzCheckHead(f *testing.F) {
	f.Add([]byte{0, 0, 0, 10, 0, 18, 0, 0})
	f.Add([]byte("GET / HT"))
	f.Fuzz(func(t *testing.T, in []byte) {
		if len(in) != frameHead {
			return
		}
		rest, err := checkHead([frameHead]byte(in))
		if err != nil {
			return
		}
		if rest < 4 || rest > maxFrame || kmsg.RequestForKey(int16(binary.BigEndian.Uint16(in[4:]))) == nil {
			t.Fatalf("%x passed with %d bytes to come", in, rest)
		}
	})
}
