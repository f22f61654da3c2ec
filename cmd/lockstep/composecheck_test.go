package main

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lockstep/internal/testkit/testaddr"
)

// fakeDocker keeps one topic, and has the test open and close the nodes' ports.
const fakeDocker = `#!/usr/bin/env bash
printf '%s\n' "$*" >>"$FAKE/calls"
case " $* " in
" version "*) echo 20.10.24 ;;
" compose version "*) echo 2.24.4 ;;
*" up "* | *" down "*)
  cp "$7" "$FAKE/own.yml"
  exec 3<>"/dev/tcp/127.0.0.1/$FAKE_ENGINE"
  echo "$*" >&3
  read -r _ <&3 ;;
*console-producer*) cat >>"$FAKE/topic" ;;
*console-consumer*) if [[ $FAKE_EDIT == interrupt ]]; then kill "$PPID"; else sed "$FAKE_EDIT" "$FAKE/topic"; fi ;;
*" ps --quiet "*) echo 0a1b ;;
" inspect "*) echo healthy ;;
esac
`

// fakeEngine serves three nodes' admin ports from port on between up and down.
func fakeEngine(t *testing.T, control net.Listener, port int) {
	var nodes []*httptest.Server
	for {
		conn, err := control.Accept()
		if err != nil {
			return // the test is over
		}
		order, _ := bufio.NewReader(conn).ReadString('\n')
		for _, n := range nodes {
			n.Close()
		}
		nodes = nil
		for i := 0; i < 3 && strings.Contains(order, " up "); i++ {
			ln, err := net.Listen("tcp", loopback(port+i))
			if err != nil {
				t.Error(err)
				break
			}
			n := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
			n.Listener.Close()
			n.Listener = ln
			n.Start()
			nodes = append(nodes, n)
		}
		fmt.Fprintln(conn, "done")
		conn.Close()
	}
}

// sixPorts is the first of six that are free.
func sixPorts(t *testing.T) int {
	t.Helper()
	for {
		first, free := testaddr.Local().FreePort(t), 0
		for ; free < 6; free++ {
			ln, err := net.Listen("tcp", loopback(first+free))
			if err != nil {
				break
			}
			ln.Close()
		}
		if free == 6 {
			return first
		}
	}
}

// deploy/compose-check notices a record that is lost, is not content when it is
// interrupted, and touches no project but its own.
func TestComposeCheck(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("deploy/compose-check is a bash script, and there is no bash")
	}
	for _, c := range []struct {
		file, edit, want string
		flags            []string
	}{
		{composeFile, "", "none lost, none twice", nil}, {composeFile, "5d", "1999 records were read", nil}, {composeFile, "interrupt", "it failed", nil},
		{composeWitnessFile, "", "none lost, none twice", []string{"--witness"}},
	} {
		edit, want, dir, port := c.edit, c.want, t.TempDir(), sixPorts(t)
		if err := os.WriteFile(filepath.Join(dir, "docker"), []byte(fakeDocker), 0o700); err != nil {
			t.Fatal(err)
		}
		control, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer control.Close()
		go fakeEngine(t, control, port+3)
		cmd := exec.CommandContext(t.Context(), filepath.Join("..", "..", "deploy", "compose-check"), append(c.flags, strconv.Itoa(port))...)
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "FAKE="+dir, "FAKE_EDIT="+edit,
			"FAKE_ENGINE="+strconv.Itoa(control.Addr().(*net.TCPAddr).Port))
		out, err := cmd.CombinedOutput()
		if (err == nil) != (edit == "") || !strings.Contains(string(out), want) {
			t.Errorf("edit %q: %v, no %q\n%s", edit, err, want, out)
		}
		checkCalls(t, filepath.Join(dir, "calls"), c.file)
		for name, s := range loadCompose(t, c.file, filepath.Join(dir, "own.yml")).Services {
			for _, p := range s.Ports {
				if n, _ := strconv.Atoi(p.Published); n < port || n >= port+6 {
					t.Errorf("%s of %s is published at %s, not at one of the check's ports", name, c.file, p.Published)
				}
			}
		}
	}
}

// checkCalls fails unless the last order but one removes the check's own volumes, and all
// are about its own project.
func checkCalls(t *testing.T, file, composed string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	calls := strings.Split(strings.TrimSpace(string(text)), "\n")
	if !strings.HasSuffix(calls[len(calls)-2], " down --volumes --remove-orphans") {
		t.Errorf("its volumes stay: %q", calls)
	}
	for _, call := range calls {
		if strings.HasPrefix(call, "compose ") && call != "compose version --short" && !strings.HasPrefix(call, "compose --project-name lockstep-check --file "+composed+" ") {
			t.Errorf("another project: %s", call)
		}
	}
}
