package migrate

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/internal/ops/cutoff"
)

const shownUnits = `MainPID=812
NRestarts=2
Id=kafka.service
LoadState=loaded
ActiveState=active
Job=

MainPID=0
NRestarts=0
Id=lockstep.service
LoadState=not-found
ActiveState=inactive
Job=77
`

func TestParseUnits(t *testing.T) {
	got := parseUnits(shownUnits)
	kafka := unitState{name: "kafka.service", mainPID: 812, restarts: 2, active: "active"}
	node := unitState{name: nodeUnit, active: "inactive", hasJob: true, missing: true}
	if len(got) != 2 || got[0] != kafka || got[1] != node {
		t.Errorf("%+v", got)
	}
}

func TestGuardIsFoundAmongTheLoadedCommands(t *testing.T) {
	const own = "ExecStartPre={ path=/bin/true ; argv[]=/bin/true ; ignore_errors=no ; pid=0 ; code=(null) ; status=0/0 }\n"
	const guard = "ExecStartPre={ path=lockstep ; argv[]=lockstep broker-unit guard --config /etc/lockstep/lockstep.yaml kafka.service ; ignore_errors=no }\n"

	for commands, want := range map[string]bool{"": false, own: false, own + guard: true, guard + own: true} {
		if got := parseUnits("Id=kafka.service\n" + commands)[0].isGuarded; got != want {
			t.Errorf("with\n%sthe unit is guarded: %t", commands, got)
		}
	}
}

func FuzzParseUnits(f *testing.F) {
	f.Add(shownUnits)
	f.Fuzz(func(t *testing.T, text string) {
		for _, u := range parseUnits(text) {
			if u.name == "" {
				t.Error("a unit has no name")
			}
		}
	})
}

func TestUnitFailsOnlyIfItWillNotComeUp(t *testing.T) {
	failed, queued := unitState{active: "failed"}, unitState{active: "inactive", hasJob: true}
	restarted := func(n int) unitState { return unitState{active: "activating", restarts: n} }
	for name, c := range map[string]struct {
		looks []unitState
		since time.Duration
		fails bool
	}{
		"it has failed":                  {[]unitState{failed, failed}, 0, true},
		"it is about to be restarted":    {[]unitState{failed, restarted(1), failed}, time.Hour, false},
		"it waits for the broker":        {[]unitState{queued, queued, queued}, time.Hour, false},
		"ZooKeeper remembers the broker": {[]unitState{restarted(0), restarted(5)}, exitsGrace / 2, false},
		"it keeps exiting":               {[]unitState{restarted(0), restarted(5)}, 2 * exitsGrace, true},
		"it has exited long ago":         {[]unitState{restarted(9), restarted(9)}, 2 * exitsGrace, false},
	} {
		w := newUnitWatch()
		w.began = w.began.Add(-c.since)
		var err error
		for _, u := range c.looks {
			err = w.failure([]unitState{u})
		}
		if (err != nil) != c.fails {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// startWrapped returns a shell and its child, whose command line ends like a broker's.
func startWrapped(t *testing.T, dir string) (shell, child int) {
	cmd := exec.Command("sh", "-c", `sh -c 'echo $$; read line' kafka.Kafka config/server.properties; true`)
	cmd.Dir = dir
	input, errIn := cmd.StdinPipe()
	output, errOut := cmd.StdoutPipe()
	if errIn != nil || errOut != nil || cmd.Start() != nil {
		t.Fatal("the shell does not start")
	}
	t.Cleanup(func() {
		_ = input.Close() // both processes end then
		_ = cmd.Wait()
	})

	line := make([]byte, 32)
	n, _ := output.Read(line)
	child, err := strconv.Atoi(strings.TrimSpace(string(line[:n])))
	if err != nil {
		t.Fatal(err)
	}
	return cmd.Process.Pid, child
}

func TestBrokersUnitAndFileAreFound(t *testing.T) {
	if _, err := os.Stat("/proc/self/status"); err != nil {
		t.Skip("it needs Linux's /proc")
	}
	dir := t.TempDir()
	shell, broker := startWrapped(t, dir)

	if file, err := cutoff.PropertiesFile(broker); err != nil || file != filepath.Join(dir, "config/server.properties") {
		t.Errorf("the file is %q: %v", file, err)
	}

	supervisor := unitState{name: "supervisor.service", mainPID: os.Getpid(), active: "active"}
	if unit, err := unitOf(broker, []unitState{supervisor, {name: "kafka.service", mainPID: shell}}, false); err != nil || unit != "kafka.service" {
		t.Errorf("the unit is %q: %v", unit, err)
	}
	if unit, err := unitOf(broker, []unitState{supervisor}, false); err == nil {
		t.Errorf("%s would be restarted, although it may run other programs", unit)
	}
	if unit, err := unitOf(broker, []unitState{supervisor}, true); err != nil || unit != supervisor.name {
		t.Errorf("the operator's choice gives %q: %v", unit, err)
	}
	if unit, err := unitOf(shell, []unitState{{name: "zookeeper.service", mainPID: broker, active: "active"}}, true); err == nil {
		t.Errorf("%s would be restarted, although it runs another process", unit)
	}
}

func TestIndirectDependantsAreNoted(t *testing.T) {
	shown := map[string]string{
		"kafka.service":               "ActiveState=active\nRequiredBy=connect.service idle.service\nConsistsOf=lockstep-stop-kafka.service",
		"connect.service":             "ActiveState=active\nBoundBy=shop.service\nRequiredBy=kafka.service",
		"idle.service":                "ActiveState=inactive\nConsistsOf=report.timer",
		"shop.service":                "ActiveState=activating\nRequiredBy=connect.service",
		"report.timer":                "ActiveState=active",
		"lockstep-stop-kafka.service": "ActiveState=active",
	}
	got, err := walkDependants("kafka.service", func(names ...string) (units []unitState, _ error) {
		for _, name := range names {
			units = append(units, parseUnits("Id="+name+"\n"+shown[name])...)
		}
		return units, nil
	})
	if want := "connect.service shop.service report.timer"; err != nil || strings.Join(got, " ") != want {
		t.Errorf("got %q, want %s: %v", got, want, err)
	}
}

const listedJobs = `311 shutdown.target  start   waiting
340 lockstep.service stop    waiting
352 shop.service     restart running
`

func FuzzParseStops(f *testing.F) {
	if got := parseStops(listedJobs); len(got) != 2 || got[nodeUnit] != "waiting" || got["shop.service"] != "running" {
		f.Errorf("the jobs that stop a unit are %v", got)
	}

	f.Add(listedJobs)
	f.Fuzz(func(t *testing.T, text string) {
		for unit, state := range parseStops(text) {
			if unit == "" || state == "" {
				t.Errorf("the job of %q has the state %q", unit, state)
			}
		}
	})
}

func TestNodeStopsAfterItsClientsAndBeforeItsBroker(t *testing.T) {
	broker := unitState{name: "kafka.service", after: "lockstep.service mount.service", before: "lockstep-stop-kafka.service shop.service"}
	node := unitState{name: nodeUnit, before: "kafka.service lockstep-kafka.service mount.service multi-user.target exporter.service"}
	for unit, want := range map[string]bool{"shop.service": true, "exporter.service": true, "ssh.service": false, "mount.service": false,
		"multi-user.target": false, "lockstep-kafka.service": false} {
		stops := map[string]string{unit: "running", "kafka.service": jobWaits, nodeUnit: jobWaits, "lockstep-stop-kafka.service": "running",
			"lockstep-stop-lockstep-kafka.service": "running"}
		if got := clientsRemain(broker, node, stops); got != want {
			t.Errorf("the node waits for %s: %t", unit, got)
		}
	}
}

func TestProcessThatHasEndedIsNotAwaited(t *testing.T) {
	cmd := exec.Command("cat")
	input, err := cmd.StdinPipe()
	if err != nil || cmd.Start() != nil {
		t.Fatal("cat does not start")
	}
	if !isRunning(cmd.Process.Pid) {
		t.Error("a process that runs counts as ended")
	}

	_ = input.Close() // it becomes a zombie, as under a parent that is slow to reap it
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if !awaitExit(ctx, cmd.Process.Pid) {
		t.Fatal("a zombie counts as running")
	}
	if err := cmd.Wait(); err != nil || isRunning(cmd.Process.Pid) {
		t.Errorf("a process that is gone counts as running: %v", err)
	}
}
