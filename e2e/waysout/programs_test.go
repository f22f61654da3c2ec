//go:build e2e

package waysout

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// programs are the installed applications.
type programs struct {
	jars    *harness.KafkaDist
	classes string
	goka    string
}

func install(t *testing.T) programs {
	t.Helper()
	const source, module = "waysout/java/Applications.java", "waysout/goka"
	jars, err := harness.JarsOf("ways-out-jars", "waysout/java/pom.xml", "kafka.version")()
	check(t, err)

	classes, err := harness.Cached("ways-out-classes", cacheKey(t, jars.Libs, source), func(into string) error {
		_, err := harness.RunTool(t.Context(), "javac", "-proc:none", "-d", into, "-cp", jars.Libs+"/*", source)
		return err
	})
	check(t, err)

	key := cacheKey(t, runtime.Version(), module+"/go.mod", module+"/go.sum", module+"/main.go")
	dir, err := harness.Cached("ways-out-goka", key, func(into string) error {
		_, err := harness.RunTool(t.Context(), "go", "build", "-C", module, "-o", filepath.Join(into, "goka"), ".")
		return err
	})
	check(t, err)
	return programs{jars: jars, classes: classes, goka: filepath.Join(dir, "goka")}
}

func cacheKey(t *testing.T, prefix string, files ...string) []byte {
	key := []byte(prefix)
	for _, file := range files {
		text, err := os.ReadFile(file)
		check(t, err)
		key = append(key, text...)
	}
	return key
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// launcher starts the applications of one run. Those in Java share a JVM.
type launcher struct {
	programs
	t        *testing.T
	dir      string
	servers  string
	commands io.Writer // of the JVM
	output   *harness.Lines
}

func newLauncher(t *testing.T, p programs, dir string, servers []string) *launcher {
	l := &launcher{programs: p, t: t, dir: dir, servers: strings.Join(servers, ","), output: harness.NewLines()}
	flags := p.jars.JVMFlags(512, filepath.Join(dir, "java.log"))
	// RocksDB and the codecs unpack their libraries, and a killed JVM does not remove them.
	cmd := exec.Command(p.jars.Java, append(flags, "-Djava.io.tmpdir="+dir, "--enable-native-access=ALL-UNNAMED",
		"-cp", p.jars.Libs+"/*:"+p.classes, "Applications")...)
	var err error
	l.commands, err = cmd.StdinPipe()
	check(t, err)
	l.spawn("applications", cmd, l.output)
	return l
}

func (l *launcher) spawn(name string, cmd *exec.Cmd, output *harness.Lines) *harness.Process {
	log, err := os.Create(filepath.Join(l.dir, name+".log"))
	check(l.t, err)
	cmd.Stdout, cmd.Stderr = io.MultiWriter(output, log), log
	proc, err := harness.StartProcess(name, cmd)
	check(l.t, err)
	l.t.Cleanup(func() {
		check(l.t, proc.Kill9())
		check(l.t, log.Close())
	})
	return proc
}

// java starts a kind of application of Applications.java.
func (l *launcher) java(name, kind string, args ...any) *application {
	_, err := fmt.Fprintln(l.commands, append([]any{name, kind, l.servers}, args...)...)
	check(l.t, err)
	return &application{name: name, output: l.output, interrupt: func() error {
		_, err := fmt.Fprintln(l.commands, name, "stop")
		return err
	}}
}

func (l *launcher) gokaProcessor(name, stateDir string) *application {
	output := harness.NewLines()
	proc := l.spawn(name, exec.Command(l.goka, name, l.servers, stateDir), output)
	return &application{name: name, output: output, interrupt: func() error { return proc.Signal(syscall.SIGTERM) }}
}

// application is one start of a client.
type application struct {
	name      string
	output    *harness.Lines
	interrupt func() error
}

// event is a line of an application's output.
type event struct {
	at    time.Time
	words []string
}

// number returns a word that the application prints as a number, or -1 for anything else.
func (e event) number(i int) int64 {
	n, err := strconv.ParseInt(e.words[i], 10, 64)
	if err != nil {
		return -1
	}
	return n
}

func (a *application) events(kind string) (events []event) {
	separator := " " + a.name + " " + kind
	for _, line := range a.output.Snapshot() {
		prefix, words, found := strings.Cut(line, separator)
		if !found {
			continue
		}
		if ms, err := strconv.ParseInt(prefix, 10, 64); err == nil {
			events = append(events, event{at: time.UnixMilli(ms), words: strings.Fields(words)})
		}
	}
	return events
}

// await returns when the condition holds. It gives up early if the application has failed.
func (a *application) await(ctx context.Context, what string, holds func() bool) error {
	for {
		failures := a.events("failed")
		switch {
		case holds():
			return nil
		case len(failures) > 0:
			return fmt.Errorf("%s has failed before %s: %s", a.name, what, strings.Join(failures[0].words, " "))
		case !harness.Pause(ctx, 100*time.Millisecond):
			return fmt.Errorf("%s: no %s within %s", a.name, what, patience)
		}
	}
}

func (a *application) awaitEvents(ctx context.Context, kind string, count int) error {
	return a.await(ctx, fmt.Sprintf("event %q number %d", kind, count), func() bool { return len(a.events(kind)) >= count })
}

// stop interrupts the applications, and waits until they have ended, also with a failure.
func (r *run) stop(applications ...*application) {
	r.t.Helper()
	for _, a := range applications {
		check(r.t, a.interrupt())
	}
	harness.WaitFor(r.t, "the end of the applications", patience, func(context.Context) error {
		if i := slices.IndexFunc(applications, func(a *application) bool { return len(a.events("ended")) == 0 }); i >= 0 {
			return fmt.Errorf("%s still runs", applications[i].name)
		}
		return nil
	})
}
