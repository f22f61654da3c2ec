package container

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// fakeDocker notes what it is asked, and fails a command that has the text of $FAIL. Its container has
// the directory $RECORDS/logs. deploy/compose-move-check runs the scripts on real engines.
const fakeDocker = `#!/bin/sh
echo "$*" >>"$RECORDS/asked"
case "$*" in *" cp bus:"*) tar -c -C "$RECORDS/logs" . ;; esac
case "$*" in
*"$FAIL"*) exit 1 ;;
*" ps "*) echo c1 ;;
*Hostname*) echo 4f1c ;;
*StartedAt*) echo "# It replaces c1 $(cat "$RECORDS/started")" ;;
*.Source*) echo "shop_data /var" ;;
*.Destination*) echo /var; echo /var/lib/kafka/data ;;
*.Path*) echo "/__cacert_entrypoint.sh /etc/kafka/docker/run" ;;
esac
`

type scripted struct {
	*testing.T
	b    *Broker
	m    Move
	home string
}

const withoutVolume = "services: {bus: {image: apache/kafka, environment: {KAFKA_LOG_DIRS: /tmp/logs}}}"

func newScripted(t *testing.T, text string) *scripted {
	file := writeFiles(t, "it's $here/compose.yaml", text)
	s := &scripted{T: t, b: readWith(t, file, nil), home: filepath.Dir(writeFiles(t, "docker", fakeDocker, "lockstep", fakeDocker, "sudo", "#!/bin/sh\nexec \"$@\"",
		"logs/0.log", "records", "logs/meta.properties", "", "started", "at noon"))}
	s.m = moveOf(t, s.b)
	s.m.Config, s.m.Copies = file, filepath.Join(t.TempDir(), "the copies")
	first, _, err := s.b.First(s.m)
	exchange, otherErr := s.b.Exchange(s.m)
	if err != nil || otherErr != nil {
		t.Fatal(err, otherErr)
	}
	for name, text := range map[string][]byte{OverrideFile: first, ExchangeFile: exchange, MoveScript: s.b.MoveScript(s.m), ExchangeScript: s.b.ExchangeScript(s.m)} {
		if err := os.WriteFile(filepath.Join(s.home, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"docker", "lockstep", "sudo"} {
		if err := os.Chmod(filepath.Join(s.home, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// run returns what the script has asked of docker, and the installed Compose file.
func (s *scripted) run(script, fail string, succeeds bool, args ...string) (asked, installed string) {
	s.Helper()
	_ = os.Remove(filepath.Join(s.home, "asked"))
	cmd := exec.CommandContext(s.Context(), "sh", append([]string{filepath.Join(s.home, script)}, args...)...)
	cmd.Env = []string{"PATH=" + s.home + ":" + os.Getenv("PATH"), "RECORDS=" + s.home, "FAIL=" + fail}
	if out, err := cmd.CombinedOutput(); (err == nil) != succeeds {
		s.Fatalf("%s, where %s fails: %v\n%s", script, fail, err, out)
	}
	log, _ := os.ReadFile(filepath.Join(s.home, "asked"))
	file, _ := os.ReadFile(s.b.Installed())
	return string(log), string(file)
}

func TestMoveReplacesTheContainerOnlyAfterAWholeCopy(t *testing.T) {
	s := newScripted(t, withoutVolume)
	for fail, restarted := range map[string]bool{" ps ": false, ".Path": false, "meta.properties": false, "doctor --config": false, " config ": false, " cp bus:": true, "--no-start": true} {
		asked, installed := s.run(MoveScript, fail, false)
		left, _ := os.ReadDir(s.b.Project.Dir)
		if installed != "" || len(left) != 1 || strings.Contains(asked, " up --detach") || strings.Contains(asked, "stop ") != restarted || strings.Contains(asked, "start c1") != restarted {
			t.Errorf("where %s fails, %v is left of\n%s", fail, left, asked)
		}
	}
	asked, installed := s.run(MoveScript, "nothing", true)
	if copied, _ := os.ReadFile(s.m.Copies + "/tmp/logs/0.log"); string(copied) != "records" || !strings.Contains(installed, "the copies/tmp/logs") ||
		!strings.Contains(asked, " up ") || strings.Contains(asked, "start c1") {
		t.Errorf("%q was copied by\n%s\n%s", copied, asked, installed)
	}
	if asked, _ := s.run(MoveScript, "nothing", true); strings.Contains(asked, "cp ") || strings.Contains(asked, "stop ") {
		t.Errorf("a second run asks\n%s", asked)
	}
	if err := os.WriteFile(filepath.Join(s.home, "started"), []byte("again"), 0o600); err != nil {
		t.Fatal(err)
	}
	if asked, _ := s.run(MoveScript, "nothing", false); strings.Contains(asked, " up ") {
		t.Errorf("an outdated copy is mounted by\n%s", asked)
	}
}

func TestVolumeOfTheImageBelowTheUsersStopsTheMove(t *testing.T) {
	const file = "{name: shop, volumes: {data: {}}, services: {bus: {image: apache/kafka, volumes: ['data:/var'], environment: {KAFKA_LOG_DIRS: %s}}}}"
	newScripted(t, fmt.Sprintf(file, "/var/logs")).run(MoveScript, "nothing", true)
	newScripted(t, fmt.Sprintf(file, "/var/lib/kafka/data/logs")).run(MoveScript, "nothing", false)
}

func TestRefusedExchangeStopsNothing(t *testing.T) {
	s := newScripted(t, withoutVolume)
	s.run(ExchangeScript, "nothing", false)
	_, before := s.run(MoveScript, "nothing", true)
	if asked, installed := s.run(ExchangeScript, "exchange begin", false); installed != before || strings.Contains(asked, " stop ") {
		t.Errorf("%s\n%s", asked, installed)
	}
	s.run(ExchangeScript, "exchange finish", false)
	if asked, installed := s.run(ExchangeScript, "nothing", true); strings.Count(installed, exchangeMark) != 1 || !strings.HasPrefix(installed, before) || strings.Contains(asked, "begin") {
		t.Errorf("%s\n%s", asked, installed)
	}
}

func TestAskingAScriptForHelpStopsNothing(t *testing.T) {
	s := newScripted(t, withoutVolume)
	for _, script := range []string{MoveScript, ExchangeScript} {
		for _, flag := range []string{"-h", "--help"} {
			if asked, _ := s.run(script, "nothing", true, flag); asked != "" {
				t.Errorf("%s %s asks\n%s", script, flag, asked)
			}
		}
		s.run(script, "nothing", true)
	}
}

func TestMoveScriptPassesItsArgumentsToTheDoctor(t *testing.T) {
	s := newScripted(t, withoutVolume)
	s.run(MoveScript, "--command-config admin.properties", false, "--command-config", "admin.properties")
	s.run(MoveScript, "doctor --config", true, "--without-doctor")
}
