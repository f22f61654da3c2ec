package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"lockstep/internal/testkit/testaddr"
)

// pair returns two loopback addresses with one port.
func pair(t *testing.T) (front, back string) {
	front = testaddr.New().Free(t)
	_, port, _ := net.SplitHostPort(front)
	host, _, _ := net.SplitHostPort(testaddr.New().Free(t))
	return front, net.JoinHostPort(host, port)
}

func serve(t *testing.T, front, back string) (stop func()) {
	host, _, _ := net.SplitHostPort(back)
	broker, err := net.Listen("tcp", testaddr.New().Free(t))
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	defer listen(t, back).Close()
	r, err := Listen(t.Context(), []string{front}, host, broker.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { r.Serve(ctx); close(ended) }()
	stop = func() { cancel(); <-ended }
	t.Cleanup(stop)
	return stop
}

func listen(t *testing.T, addr string) net.Listener {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func connect(t *testing.T, addr string) *net.TCPConn {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	tcp, _ := c.(*net.TCPConn)
	return tcp
}

func TestConnectionsReachTheNodeOnceItRuns(t *testing.T) {
	front, back := pair(t)
	stop := serve(t, front, back)
	if got, _ := io.ReadAll(connect(t, front)); len(got) != 0 {
		t.Errorf("without a node: %q", got)
	}
	node, err := net.Listen("tcp", back)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	client := connect(t, front)
	if _, err := client.Write([]byte("request")); err != nil || client.CloseWrite() != nil {
		t.Fatal(err)
	}
	accepted, err := node.Accept()
	if err != nil {
		t.Fatal(err)
	}
	request, _ := io.ReadAll(accepted)
	_, _ = accepted.Write([]byte("response to " + string(request)))
	_ = accepted.Close()
	if got, _ := io.ReadAll(client); string(got) != "response to request" {
		t.Errorf("the client got %q", got)
	}
	idle := connect(t, front)
	if accepted, err = node.Accept(); err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	stop() // it must not wait for the idle one
	if n, _ := idle.Read(make([]byte, 1)); n != 0 {
		t.Error("an idle connection got bytes")
	}
}

func TestNoPortIsOpenBeforeTheBrokers(t *testing.T) {
	front, broker := pair(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*pause)
	defer cancel()
	if _, err := Listen(ctx, []string{front}, "node", broker); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without a broker: %v", err)
	}
}

func TestNoPortIsOpenBeforeTheNodes(t *testing.T) {
	front, back := pair(t)
	node, _, _ := net.SplitHostPort(back)
	broker := listen(t, testaddr.New().Free(t))

	ctx, cancel := context.WithTimeout(t.Context(), pause)
	defer cancel()
	if _, err := Listen(ctx, []string{front}, node, broker.Addr().String()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without a node: %v", err)
	}
}

func TestBrokersAddressStaysFree(t *testing.T) {
	same, _ := beside(t.Context(), ":9092", "127.0.0.1:19092")
	parts, err := beside(t.Context(), ":9092", "127.0.0.1:9092")
	others, _ := beside(t.Context(), ":9092", "127.0.0.2:9092")
	if err != nil || len(same) != 1 || same[0] != ":9092" || len(others) != len(parts)+1 {
		t.Errorf("%q, %q and %q: %v", same, parts, others, err)
	}
}

func TestCommandGetsSignalsAndItsCodeCounts(t *testing.T) {
	ready := filepath.Join(t.TempDir(), "ready")
	if err := syscall.Mkfifo(ready, 0o600); err != nil {
		t.Fatal(err)
	}
	go func() {
		_, _ = os.ReadFile(ready) // until the shell has its trap
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
	}()
	if code, err := Run([]string{"sh", "-c", `trap "exit 7" TERM; : >"$0"; while :; do sleep 0.05; done`, ready}); code != 7 || err != nil {
		t.Errorf("%d, %v", code, err)
	}
	if code, _ := Run([]string{"sh", "-c", "kill -" + strconv.Itoa(int(syscall.SIGKILL)) + " $$"}); code != 137 {
		t.Errorf("a killed command ends with %d", code)
	}
	if _, err := Run([]string{filepath.Join(t.TempDir(), "missing")}); err == nil {
		t.Error("a missing command is no error")
	}
}
