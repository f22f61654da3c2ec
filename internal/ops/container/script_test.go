package container

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// fakeDocker logs its arguments, and fails any command that contains $FAIL. The container's log directory is $RECORDS/logs.
// deploy/compose-move-check runs the scripts against real Docker daemons.
const fakeDocker = `#!/bin/sh
echo "$*" >>"$RECORDS/asked"
case "$*" in *" cp bus:"*) tar -c -C "$RECORDS/logs" . ;; esac
if [ -e "$RECORDS/crashes" ]; then # Compose removes the old container, and a new one exits
  case "$*" in
  *"--no-start"*) : >"$RECORDS/replaced" ;;
  *StartedAt*) [ ! -e "$RECORDS/replaced" ] || exit 1 ;;
  *"status --ready"*) exit 1 ;;
  *RestartCount*) echo "restarting 1" && exit ;;
  esac
fi
case "$*" in
*"$FAIL"*) exit 1 ;;
*" ps "* | "ps "*) echo c1 ;;
"top "*) printf 'PID UID COMMAND\n1 4 run.sh\n7 1001 java kafka.Kafka x\n9 5 sleep\n' ;;
"cp - "*) tar -x -C "$RECORDS" ;;
*State.Status*) echo running ;;
*Hostname*) echo 4f1c ;;
*StartedAt*) echo "# It replaces c1 $(cat "$RECORDS/started")" ;;
*.Source*) echo "shop_data /var" ;;
*.Destination*) echo /var; echo /var/lib/kafka/data ;;
*.Path*) echo "/__cacert_entrypoint.sh /etc/kafka/docker/run" ;;
esac
`

type scriptFixture struct {
	*testing.T
	b      *Broker
	m      Migration
	home   string
	output string // of the last run
}

const withoutVolume = "services: {bus: {image: apache/kafka, environment: {KAFKA_LOG_DIRS: /tmp/logs}}}"

func newScriptFixture(t *testing.T, text string, others ...string) *scriptFixture {
	file := writeFiles(t, append([]string{"it's $here/compose.yaml", text}, others...)...)
	s := &scriptFixture{T: t, b: readWith(t, file, nil), home: filepath.Dir(writeFiles(t, "docker", fakeDocker, "lockstep", fakeDocker, "chown", fakeDocker, "sleep", "#!/bin/sh",
		"date", `#!/bin/sh`+"\n"+`echo $(($(wc -l <"$RECORDS/asked") * 10))`, "sudo", "#!/bin/sh\nexec \"$@\"",
		"logs/0.log", "records", "logs/meta.properties", "", "started", "at noon"))}
	s.m = migrationOf(t, s.b)
	s.m.Config = writeFiles(t, "lockstep.yaml", "")
	s.m.CopyDir = filepath.Join(t.TempDir(), "the copies")
	s.m.BinaryPath = writeFiles(t, "relay", "")
	s.m.SecretsFile = writeFiles(t, "secrets", "")
	s.m.Files = []string{s.m.SecretsFile}
	s.m.Machines = []string{"kafka-2.example"}
	first, _, err := s.b.FirstMachineCompose(s.m)
	exchange, otherErr := s.b.ExchangeCompose(s.m)
	if err != nil || otherErr != nil {
		t.Fatal(err, otherErr)
	}
	for name, text := range map[string][]byte{OverrideFile: first, ExchangeFile: exchange, MoveScript: s.b.MoveScript(s.m), ExchangeScript: s.b.ExchangeScript(s.m)} {
		if err := os.WriteFile(filepath.Join(s.home, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"docker", "lockstep", "chown", "sleep", "date", "sudo"} {
		if err := os.Chmod(filepath.Join(s.home, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// run runs a script, and returns the docker commands that it issued and the installed Compose file.
func (s *scriptFixture) run(script, fail string, succeeds bool, args ...string) (commands, installed string) {
	s.Helper()
	_ = os.Remove(filepath.Join(s.home, "asked"))
	cmd := exec.CommandContext(s.Context(), "sh", append([]string{filepath.Join(s.home, script)}, args...)...)
	cmd.Env = []string{"PATH=" + s.home + ":" + os.Getenv("PATH"), "RECORDS=" + s.home, "FAIL=" + fail}
	out, err := cmd.CombinedOutput()
	s.output = string(out)
	if (err == nil) != succeeds {
		s.Fatalf("%s, where %s fails: %v\n%s", script, fail, err, out)
	}
	log, _ := os.ReadFile(filepath.Join(s.home, "asked"))
	file, _ := os.ReadFile(s.b.InstallPath())
	return string(log), string(file)
}

func TestMoveReplacesTheContainerOnlyAfterAWholeCopy(t *testing.T) {
	s := newScriptFixture(t, withoutVolume)
	for fail, restarted := range map[string]bool{" ps ": false, ".Path": false, "meta.properties": false, "doctor --config": false, " config ": false, " cp bus:": true, "--no-start": true} {
		commands, installed := s.run(MoveScript, fail, false)
		left, _ := os.ReadDir(s.b.Project.Dir)
		if installed != "" || len(left) != 1 || strings.Contains(commands, " up --detach") || strings.Contains(commands, "stop ") != restarted || strings.Contains(commands, "start c1") != restarted {
			t.Errorf("where %s fails, %v is left of\n%s", fail, left, commands)
		}
	}
	commands, installed := s.run(MoveScript, "nothing", true)
	if copied, _ := os.ReadFile(s.m.CopyDir + "/tmp/logs/0.log"); string(copied) != "records" || !strings.Contains(installed, "the copies/tmp/logs") ||
		!strings.Contains(commands, " up ") || strings.Contains(commands, "start c1") {
		t.Errorf("%q was copied by\n%s\n%s", copied, commands, installed)
	}
	if commands, _ := s.run(MoveScript, "nothing", true); strings.Contains(commands, "cp ") || strings.Contains(commands, "stop ") {
		t.Errorf("a second run asks\n%s", commands)
	}
	if err := os.WriteFile(filepath.Join(s.home, "started"), []byte("again"), 0o600); err != nil {
		t.Fatal(err)
	}
	if commands, _ := s.run(MoveScript, "nothing", false); strings.Contains(commands, " up ") {
		t.Errorf("an outdated copy is mounted by\n%s", commands)
	}
}

func TestImageVolumeInsideUserMountStopsTheMove(t *testing.T) {
	const file = "{name: shop, volumes: {data: {}}, services: {bus: {image: apache/kafka, volumes: ['data:/var'], environment: {KAFKA_LOG_DIRS: %s}}}}"
	newScriptFixture(t, fmt.Sprintf(file, "/var/logs")).run(MoveScript, "nothing", true)
	newScriptFixture(t, fmt.Sprintf(file, "/var/lib/kafka/data/logs")).run(MoveScript, "nothing", false)
}

func TestRefusedExchangeStopsNothing(t *testing.T) {
	s := newScriptFixture(t, withoutVolume)
	s.run(ExchangeScript, "nothing", false)
	_, before := s.run(MoveScript, "nothing", true)
	if commands, installed := s.run(ExchangeScript, "exchange begin", false); installed != before || strings.Contains(commands, " stop ") {
		t.Errorf("%s\n%s", commands, installed)
	}
	s.run(ExchangeScript, "exchange finish", false)
	if commands, installed := s.run(ExchangeScript, "nothing", true); strings.Count(installed, exchangeMark) != 1 || !strings.HasPrefix(installed, before) || strings.Contains(commands, "begin") {
		t.Errorf("%s\n%s", commands, installed)
	}
}

func TestAskingAScriptForHelpStopsNothing(t *testing.T) {
	s := newScriptFixture(t, withoutVolume)
	for _, script := range []string{MoveScript, ExchangeScript} {
		for _, flag := range []string{"-h", "--help"} {
			if commands, _ := s.run(script, "nothing", true, flag); commands != "" {
				t.Errorf("%s %s asks\n%s", script, flag, commands)
			}
		}
		s.run(script, "nothing", true)
	}
}

func TestMoveScriptPassesItsArgumentsToTheDoctor(t *testing.T) {
	s := newScriptFixture(t, withoutVolume)
	s.run(MoveScript, "--command-config admin.properties", false, "--command-config", "admin.properties")
	s.run(MoveScript, "doctor --config", true, "--without-doctor")
}

func TestMoveCutsTheClientsOffBeforeTheBrokerStops(t *testing.T) {
	s := newScriptFixture(t, withoutVolume)
	stop := "\ncut-off --config " + s.m.Config + " docker stop -t 120 c1\n"
	if commands, installed := s.run(MoveScript, "cut-off --config", false); installed != "" || !strings.Contains(commands, "start c1") {
		t.Errorf("where the cut-off fails:\n%s", commands)
	}
	if commands, _ := s.run(MoveScript, "nothing", true); !strings.Contains(commands, stop) || strings.Count(commands, "stop ") != 1 || !strings.Contains(commands, " --cut-off=true") {
		t.Errorf("the script asks\n%s", commands)
	}
}

// Stopping the broker without a cut-off is safe only if doctor has checked for that case.
func TestDoctorIsToldThatRootCannotCutOff(t *testing.T) {
	commands, _ := newScriptFixture(t, withoutVolume).run(MoveScript, "inspect c1", true)
	if !strings.Contains(commands, " --cut-off=false") || !strings.Contains(commands, "\nstop -t 120 c1\n") {
		t.Errorf("the script asks\n%s", commands)
	}
}

func TestFailedTrialStopsNothing(t *testing.T) {
	s := newScriptFixture(t, withoutVolume)
	for _, fail := range []string{"--publish 29092:9092", "--resolve kafka-2.example", "1001 " + s.m.SecretsFile, "--user 1001", "--read " + s.m.SecretsFile} {
		if commands, installed := s.run(MoveScript, fail, false); installed != "" || strings.Contains(commands, "stop ") {
			t.Errorf("where %s fails:\n%s", fail, commands)
		}
	}
}

func (s *scriptFixture) crashing() *scriptFixture {
	if err := os.WriteFile(filepath.Join(s.home, "crashes"), nil, 0o600); err != nil {
		s.Fatal(err)
	}
	return s
}

func TestMoveIsUndoneIfAContainerExits(t *testing.T) {
	s := newScriptFixture(t, withoutVolume).crashing()
	commands, installed := s.run(MoveScript, "nothing", false)

	records, _ := os.ReadFile(filepath.Join(s.home, "tmp/logs/0.log"))
	if installed != "" || string(records) != "records" || !strings.Contains(commands, " logs ") || !strings.Contains(commands, "start c1") || !strings.Contains(s.output, "keeps exiting") {
		t.Errorf("the container has %q after\n%s\n%s", records, commands, s.output)
	}
}

func TestMoveIsRolledBackOnlyIfThatIsSafe(t *testing.T) {
	for _, fail := range []string{"--unused", "stop lockstep", "cp - "} {
		s := newScriptFixture(t, withoutVolume).crashing()
		commands, installed := s.run(MoveScript, fail, false)

		records, _ := os.ReadFile(s.m.CopyDir + "/tmp/logs/0.log")
		if installed == "" || string(records) != "records" || strings.Contains(commands, "start c1") {
			t.Errorf("where %s fails:\n%s\n%s", fail, commands, s.output)
		}
	}
}

func TestRollbackFileLetsANewContainerFindTheRecords(t *testing.T) {
	for text, want := range map[string]string{
		withoutVolume: "",
		"services: {a: {image: wurstmeister/kafka}}": "hostname: " + oldHostname,
		"services: {a: {image: own, command: [sh, -c, 'kafka-storage.sh format -t $(k random-uuid); kafka-server-start.sh kraft']}}": "--ignore-formatted -t c2hvcA",
		strings.Replace(dockerRunInspect, `"Memory"`, `"AutoRemove": true, "Memory"`, 1):                                             `published: "29092"`,
	} {
		b := readWith(t, writeFiles(t, "compose.yaml", text), nil)
		back, err := b.RollbackCompose(migrationOf(t, b))
		if err != nil || (back == nil) != (want == "") || !strings.Contains(string(back), want) {
			t.Errorf("want %q: %v\n%s", want, err, back)
		}

		p := &Project{files: append(b.ComposeFiles, writeFiles(t, RollbackFile, string(back)))}
		if err := p.load(t.Context()); back != nil && err != nil {
			t.Errorf("%v:\n%s", err, back)
		}
	}
}

func TestMoveReportsEnvChangeAndExcludesOverrideFromGit(t *testing.T) {
	s := newScriptFixture(t, withoutVolume, "it's $here/compose.override.yaml", "services: {}", "it's $here/.env", "A=1")
	git := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), "git", append([]string{"-C", filepath.Dir(s.b.Project.Dir)}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	git("init")
	git("add", "--all")

	_, installed := s.run(MoveScript, "nothing", true)
	if !strings.Contains(s.output, ".env: COMPOSE_FILE=") || !strings.Contains(s.output, "git tracks .env") {
		t.Errorf("the script says:\n%s", s.output)
	}
	if kept, _ := os.ReadFile(OverrideCopyPath(s.m.Config)); string(kept) != installed {
		t.Errorf("the copy has %q", kept)
	}

	git("add", "--all")
	if files := git("ls-files"); strings.Contains(files, explicitOverrideFile) {
		t.Errorf("git takes\n%s", files)
	}
}

func TestScriptsGetAllTheirValues(t *testing.T) {
	s := newScriptFixture(t, withoutVolume)
	for _, script := range [][]byte{s.b.MoveScript(s.m), s.b.ExchangeScript(s.m)} {
		if left := regexp.MustCompile(`@[a-z_]+@`).FindAll(script, -1); left != nil {
			t.Errorf("%s is not filled in", left)
		}
	}

	// The scripts repeat these, and the files that Go writes or reads must agree.
	for _, word := range []string{oldContainerMark, migratedVariable, oldHostname, RollbackFile, notOneOff, labelProject, labelService, exchangeMark, ExchangeFile} {
		if !strings.Contains(moveScript+exchangeScript, word) {
			t.Errorf("no script has %q", word)
		}
	}
}

func TestUserInputIsQuotedInTheScript(t *testing.T) {
	const dir = `/tmp/it's "$(false)" * @file@;`
	s := newScriptFixture(t, "services: {bus: {image: apache/kafka, environment: {KAFKA_LOG_DIRS: "+strconv.Quote(strings.ReplaceAll(dir, "$", "$$"))+"}}}")
	commands, _ := s.run(MoveScript, "nothing", true)
	if copied, _ := os.ReadFile(s.m.CopyDir + dir + "/0.log"); string(copied) != "records" || !strings.Contains(commands, "cp bus:"+dir+"/. -\n") {
		t.Errorf("%q was copied by\n%s", copied, commands)
	}
}
