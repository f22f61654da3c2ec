//go:build linux

package cutoff

import (
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"lockstep/internal/testkit/testaddr"
)

// startKafkaProcess starts a shell with the command line of Kafka and a listening socket, and returns the socket's address.
func startKafkaProcess(t *testing.T, dir string) *net.TCPAddr {
	listener := must(net.Listen("tcp", testaddr.New().Free(t))).(*net.TCPListener)
	defer listener.Close()
	socket := must(listener.File())
	defer socket.Close()

	cmd := exec.Command("/bin/sh", "-c", "echo; read line", "kafka.Kafka", "config/server.properties")
	cmd.Args[0] = "java"
	cmd.Dir = dir
	cmd.ExtraFiles = append(cmd.ExtraFiles, socket)
	input := must(cmd.StdinPipe())
	output := must(cmd.StdoutPipe())
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = input.Close() // the shell ends then
		_ = cmd.Wait()
	})
	must(output.Read(make([]byte, 1)))
	return listener.Addr().(*net.TCPAddr)
}

func TestBrokersFileIsFoundByItsPort(t *testing.T) {
	dir := t.TempDir()
	addr := startKafkaProcess(t, dir)
	if file := FindBrokerFile(t.Context(), addr.String()); file != filepath.Join(dir, "config/server.properties") {
		t.Errorf("the broker's file is %q", file)
	}
	if file := FindBrokerFile(t.Context(), net.JoinHostPort(addr.IP.String(), strconv.Itoa(addr.Port-1))); file != "" {
		t.Errorf("another port has the file %q", file)
	}
}

// 203.0.113.0/24 is for documentation, and nothing is dialled.
func TestAnotherMachineIsNotTakenForThisOne(t *testing.T) {
	if isOwnHost(t.Context(), "203.0.113.1") || !isOwnHost(t.Context(), "127.0.0.1") {
		t.Error("the machines are confused")
	}
}
