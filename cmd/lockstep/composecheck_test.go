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
" run --rm lockstep-check version "*) echo "lockstep $FAKE_VERSION (go)" ;;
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
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "FAKE="+dir, "FAKE_EDIT="+edit, "FAKE_VERSION="+version,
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

// checkCalls fails unless the last call but one removes the check's own volumes, and all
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

// inMoveCheck runs a function of deploy/compose-move-check in a directory with these files.
// DIR in an argument stands for that directory.
func inMoveCheck(t *testing.T, files map[string]string, args ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	files["case"] = "zookeeper"
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	all := []string{"--in", dir}
	for _, arg := range args {
		all = append(all, strings.ReplaceAll(arg, "DIR", dir))
	}
	out, err := exec.CommandContext(t.Context(), filepath.Join("..", "..", "deploy", "compose-move-check"), all...).CombinedOutput()
	return string(out), err
}

func TestComposeMoveCheckNoticesWrongRecords(t *testing.T) {
	record := func(offset int, value string) string {
		return fmt.Sprintf("Partition:0\tOffset:%d\t%s\n", offset, value)
	}
	both := record(0, "1.0") + record(1, "1.1")
	for _, c := range []struct{ read, want string }{
		{both, ""},
		{both + record(2, "1.2"), ""}, // written, but not acknowledged
		{"", "are lost"},
		{record(0, "1.0"), "are lost"},
		{record(0, "1.0") + record(2, "1.1"), "at another offset"},
		{both + record(2, "1.1"), "twice; the first: 1.1"},
	} {
		out, err := inMoveCheck(t, map[string]string{"expected": both, "read": c.read}, "check_once", "DIR/read")
		if err != nil || (out == "") != (c.want == "") || !strings.Contains(out, c.want) {
			t.Errorf("read %q: %v, %q, want %q", c.read, err, out, c.want)
		}
	}
}

func TestComposeMoveCheckReadsThePage(t *testing.T) {
	block := func(text string) string { return "```sh\n" + text + "\n```\n\nText.\n\n" }
	other := block("# in a clone, on kafka-1\nmake build")
	page := other + block("# with Compose, on kafka-1\na") + block("# with Compose, on kafka-2 and kafka-3\nb node-?\nc")
	out, err := inMoveCheck(t, map[string]string{"page": page}, "page_commands", "DIR/page")
	if want := "1 a\n2 b node-?\n2 c\n3 b node-?\n3 c\n"; err != nil || out != want {
		t.Errorf("%v, %q, want %q", err, out, want)
	}
	if out, err := inMoveCheck(t, map[string]string{"page": other}, "page_commands", "DIR/page"); err == nil {
		t.Errorf("a page without commands is taken: %q", out)
	}

	sections := "## First\n\n" + page + "## The second\n\n### Part\n\n" + block("# with Compose, on kafka-1\nd") + "## Third\n\n" + page
	out, err = inMoveCheck(t, map[string]string{"page.md": sections}, "page_commands", "DIR/page.md#the-second")
	if want := "1 d\n"; err != nil || out != want {
		t.Errorf("one section: %v, %q, want %q", err, out, want)
	}
}
