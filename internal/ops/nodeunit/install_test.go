package nodeunit

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
)

func writeScript(t *testing.T, path, script string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o700)); err != nil {
		t.Fatal(err)
	}
}

// bareMachine returns the root of a machine without Lockstep. Its systemd knows the units whose files existed at the last reload.
func bareMachine(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	if err := errors.Join(os.MkdirAll(root+"/etc/systemd/system", 0o700), os.Mkdir(root+"/loaded", 0o700)); err != nil {
		t.Fatal(err)
	}

	writeScript(t, root+"/bin/id", `test -e "$ROOT/user"`)
	writeScript(t, root+"/bin/groupadd", `test "$2" = --force && touch "$ROOT/group"`)
	writeScript(t, root+"/bin/useradd", `test -e "$ROOT/group" && test "$2" = --gid && test ! -e "$ROOT/user" && echo "$*" >"$ROOT/user"`)
	writeScript(t, root+"/bin/sudo", `if [ "$2" = -d ]; then test -e "$ROOT/user" && mkdir -p "$9"; else "$@"; fi`)
	writeScript(t, root+"/bin/systemctl", `if [ "$1" = daemon-reload ]; then cp "$ROOT"/etc/systemd/system/* "$ROOT/loaded"
		elif [ -s "$ROOT/loaded/$3" ]; then echo LoadState=loaded
		else echo LoadState=not-found; fi`)
	t.Setenv("ROOT", root)
	t.Setenv("PATH", root+"/bin:"+os.Getenv("PATH"))
	return root
}

func TestPrintedCommandsInstallTheUnits(t *testing.T) {
	root := bareMachine(t)
	self, _ := os.Executable()
	if advice := InstallAdvice(t.Context(), configs.Default()); !strings.Contains(advice, installCommands(self, []string{Name})) {
		t.Fatalf("the advice for a bare machine is %q", advice)
	}

	units, _ := filepath.Abs("../../../deploy/systemd")
	t.Setenv("UNITS", units)
	program := filepath.Join(t.TempDir(), "Ann's $HOME", "lockstep")
	writeScript(t, program, `test "$1 $2" = "init unit" && cat "$UNITS/$3"`)

	below := strings.NewReplacer(" /usr/local/", " "+root+"/usr/local/", " /etc/", " "+root+"/etc/", " /var/lib/", " "+root+"/var/lib/")
	commands := below.Replace(installCommands(program, []string{FloatingName, Name}))
	for range 2 {
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", commands).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", commands, err, out)
		}
	}

	if advice := InstallAdvice(t.Context(), configs.Default()); advice != "" {
		t.Errorf("after the commands: %s", advice)
	}
	for _, name := range []string{FloatingName, Name} {
		want, errWant := Text(name)
		got, errGot := os.ReadFile(root + "/loaded/" + name)
		if err := errors.Join(errWant, errGot); err != nil || string(got) != string(want) {
			t.Fatalf("%s: %v\n%s", name, err, got)
		}

		started, _, _ := strings.Cut(parse(string(got)).properties["ExecStart"], " ")
		if _, err := exec.LookPath(root + started); err != nil {
			t.Errorf("%s cannot start: %v", name, err)
		}
	}

	text, _ := Text(Name)
	if added, _ := os.ReadFile(root + "/user"); !strings.HasSuffix(string(added), " "+parse(string(text)).User()+"\n") {
		t.Errorf("the unit's user is not the one of useradd %s", added)
	}
}
