package nodeunit

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const shown = `ExecStart={ path=/usr/bin/lockstep ; argv[]=/usr/bin/lockstep serve --config /etc/lockstep/lockstep.yaml ; ignore_errors=no }
User=lockstep
`

func TestAdviceNamesSystemctl(t *testing.T) {
	for _, c := range []struct{ state, journal, want string }{
		{"ActiveState=inactive\nSubState=dead", "", "is inactive (dead): run sudo systemctl start lockstep"},
		{"ActiveState=activating\nSubState=start", "", "read sudo journalctl -u lockstep"},
		{"ActiveState=failed\nSubState=failed", "lockstep: old\nlockstep: configuration: \x1b[2J\nlockstep.service: Failed with result 'exit-code'.\n",
			`its last error was "lockstep: configuration: \x1b[2J"; correct that, and run sudo systemctl restart lockstep`},
	} {
		u := parse(shown + c.state)
		if got := u.advice(c.journal); !strings.Contains(got, c.want) || u.ConfigFile() != "/etc/lockstep/lockstep.yaml" {
			t.Errorf("for the file %q, the advice is %q, want %q", u.ConfigFile(), got, c.want)
		}
	}
}

func TestPathsStayText(t *testing.T) {
	dir := t.TempDir()
	odd := filepath.Join(dir, "it's $(echo 7); a key")
	if err := os.WriteFile(odd, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-s")
	cmd.Stdin = strings.NewReader(script([]Need{{Path: odd}, {Path: odd + "\necho 8"}, {Path: dir, Write: true}, {Path: odd, Write: true}}))
	if out, err := cmd.Output(); err != nil || string(out) != "1\n3\n" {
		t.Errorf("the script says %q, %v", out, err)
	}
}
