package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// rig is a checkout with stand-in steps. Its clock goes on by a minute for each step that has
// begun, and by a nanosecond at each look.
type rig struct {
	t         *testing.T
	root, dir string
	steps     []step
	looks     time.Duration
	seen      int
	said      bytes.Buffer
}

func newRig(t *testing.T, names ...string) *rig {
	t.Parallel()
	g := &rig{t: t, root: t.TempDir(), dir: t.TempDir()}
	g.shell("git init -q && " + commit)
	for _, name := range names {
		g.add(name, "true")
	}
	return g
}

const commit = "git -c user.name=t -c user.email=t@localhost -c commit.gpgsign=false commit -q --allow-empty -m next"

func (g *rig) shell(line string) string {
	g.t.Helper()
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir = g.root
	out, err := cmd.CombinedOutput()
	if err != nil {
		g.t.Fatalf("%s: %v: %s", line, err, out)
	}
	return strings.TrimSpace(string(out))
}

// change commits a file's new text.
func (g *rig) change(name, text string) {
	g.t.Helper()
	name = filepath.Join(g.root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)); err != nil {
		g.t.Fatal(err)
	}
	g.shell("git add -A && " + commit)
}

func (g *rig) head() string { return g.shell("git rev-parse HEAD")[:8] }

func (g *rig) add(name, line string) {
	g.steps = append(g.steps, step{name, minute, "sh", "D='" + g.dir + `'; echo ` + name + ` >>"$D/begun"; ` + line})
}

func (g *rig) words(file string) []string {
	text, _ := os.ReadFile(filepath.Join(g.dir, file)) // missing until a step writes it
	return strings.Fields(string(text))
}

func (g *rig) runner(budget time.Duration) *runner {
	g.said.Reset()
	return &runner{root: g.root, dir: g.dir, steps: g.steps, only: regexp.MustCompile(""), budget: budget,
		limit: stepLimit, grace: time.Minute, out: &g.said, now: func() time.Time {
			g.looks++
			return time.Unix(1e9, 0).Add(time.Duration(len(g.words("begun")))*minute + g.looks)
		}}
}

func (g *rig) release(budget time.Duration) *runner {
	r := g.runner(budget)
	r.release = true
	return r
}

// expect wants a run to begin these steps, and to end with that error, or with none.
func (g *rig) expect(r *runner, begun, failure string) {
	g.t.Helper()
	err := r.run(g.t.Context())
	all := g.words("begun")
	if got := strings.Join(all[g.seen:], " "); got != begun {
		g.t.Fatalf("steps %q began, want %q\n%s", got, begun, &g.said)
	}
	g.seen = len(all)
	if (err == nil) != (failure == "") || err != nil && !strings.Contains(err.Error(), failure) {
		g.t.Fatalf("the run ends with %v, want %q\n%s", err, failure, &g.said)
	}
}

func (g *rig) shows(lines ...string) {
	g.t.Helper()
	for _, line := range lines {
		if !regexp.MustCompile("(?m)^" + line).Match(g.said.Bytes()) {
			g.t.Errorf("no line is %s:\n%s", line, &g.said)
		}
	}
}

func (g *rig) await(what string, ok func() bool) {
	g.t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(5 * time.Minute); !ok(); <-tick.C {
		if time.Now().After(end) {
			g.t.Fatalf("waited in vain for %s", what)
		}
	}
}

// hangs is a step that says its session, and ends only by a signal.
const hangs = `echo $$ >"$D/session"; sleep 600`

func (g *rig) session() int {
	g.t.Helper()
	g.await("the step", func() bool { return len(g.words("session")) > 0 })
	id, err := strconv.Atoi(g.words("session")[0])
	if err != nil {
		g.t.Fatal(err)
	}
	return id
}

const twoSteps = 150 * time.Second

func TestNextCallContinues(t *testing.T) {
	g := newRig(t, "a", "b", "c")
	first := g.head()
	g.expect(g.runner(twoSteps), "a b", "")
	g.shows("a +"+first, "b +"+first, "c +never")
	g.shell(commit)
	g.expect(g.runner(twoSteps), "c a", "")
	g.shows("a +"+g.head(), "b +"+first, "c +"+g.head())
	g.expect(g.runner(time.Hour), "b c a", "")
	g.expect(g.runner(0), "", "")
	g.shows("3 of 3 steps have a valid pass")
}

func TestStepThatDoesNotFitIsNotBegun(t *testing.T) {
	g := newRig(t, "long", "short")
	g.steps[0].guess = 10 * minute
	g.expect(g.runner(time.Second), "", "raise BUDGET")
	g.expect(g.runner(5*minute), "short", "")
	g.expect(g.runner(10*minute+time.Second), "long short", "")
	g.expect(g.runner(5*minute), "long short", "") // it has turned out to be short
}

func TestFailingStepStarvesNoOther(t *testing.T) {
	g := newRig(t)
	g.add("bad", `test -e "$D/mended" || { echo the cause; false; }`)
	g.add("b", "true")
	g.add("c", "true")
	g.expect(g.runner(twoSteps), "bad b", "failed: bad")
	g.shows("    the cause", `bad +never .*FAILED: exit status 1; see .*bad.failed.log`)
	g.shell("touch '" + g.dir + "/mended'")
	g.expect(g.runner(twoSteps), "c bad", "")
	g.shows("bad +" + g.head() + ".*after a failure with the same sources")
	if kept := strings.Join(g.words("bad.failed.log"), " "); !strings.HasSuffix(kept, "the cause") {
		t.Errorf("the output of the failure is %q", kept)
	}
	g.shell("rm '" + g.dir + "/mended'")
	g.expect(g.runner(time.Hour), "b c bad", "failed: bad")
	g.expect(g.release(0), "", "1 steps have not passed")
}

func TestBudgetStopsAStepAndLimitFailsIt(t *testing.T) {
	g := newRig(t)
	g.steps = []step{{"slow", time.Millisecond, "", "sleep 600"}}
	r := g.runner(50 * time.Millisecond)
	g.expect(r, "", "no step came to its end")
	g.shows("slow +never .*stopped: by the budget")
	if h := r.record["slow"]; !h.Turn.IsZero() {
		t.Errorf("it has lost its turn: %+v", h)
	}
	g.shows(`slow +never .*must pass with SEED=\d+$`) // it may have found a bug before it was stopped
	r = g.runner(time.Hour)
	r.limit = 50 * time.Millisecond
	g.expect(r, "", "failed: slow")
	g.shows("slow +never .*did not end in 50ms")
}

func TestALongStepMayTakeTwiceItsUsualTime(t *testing.T) {
	r := &runner{limit: stepLimit}
	for guess, want := range map[time.Duration]time.Duration{minute: stepLimit, 18 * minute: 36 * minute} {
		if got := r.limitOf(step{guess: guess}); got != want {
			t.Errorf("a step of %s fails after %s, want %s", guess, got, want)
		}
	}
}

func TestAllThatAStepStartedIsEnded(t *testing.T) {
	g := newRig(t)
	// As a broker of the tests, it has a process group of its own. And it ignores SIGTERM.
	g.add("leaves", `echo $$ >"$D/session"; trap '' TERM; bash -c 'set -m; sleep 600 & echo $!' >"$D/left"`)
	r := g.runner(time.Hour)
	r.grace = 10 * time.Millisecond
	g.expect(r, "leaves", "")
	if state := g.shell("cat /proc/" + g.words("left")[0] + "/stat 2>/dev/null || true"); state != "" && !strings.Contains(state, ") Z ") {
		t.Errorf("left behind: %s", state)
	}
}

func TestSecondRunIsRefusedAndInterruptedOneReports(t *testing.T) {
	g := newRig(t)
	g.add("waits", hangs)
	g.add("next", "true")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first, done := g.runner(time.Hour), make(chan error, 1)
	go func() { done <- first.run(ctx) }()
	id := g.session()
	err := command(ctx, []string{"-record", g.dir}, g.root, g.steps, new(bytes.Buffer))
	if err == nil || !strings.Contains(err.Error(), "another run") {
		t.Errorf("the second run ends with %v", err)
	}
	cancel()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "interrupted") || len(members(id)) > 0 {
		t.Errorf("the first run ends with %v, and leaves %v", err, members(id))
	}
	g.shows("waits +never .*stopped: by a signal", "next +never")
}

func TestKilledRun(t *testing.T) {
	if dir := os.Getenv("NIGHTLY_TEST_DIR"); dir != "" {
		g := &rig{t: t, root: os.Getenv("NIGHTLY_TEST_ROOT"), dir: dir}
		g.add("a", "true")
		g.add("b", hangs)
		t.Fatal(g.runner(time.Hour).run(t.Context()))
	}
	g := newRig(t, "a", "b", "c")
	victim := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestKilledRun$")
	victim.Env = append(os.Environ(), "NIGHTLY_TEST_DIR="+g.dir, "NIGHTLY_TEST_ROOT="+g.root)
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	id := g.session()
	var exit *exec.ExitError
	if err := errors.Join(victim.Process.Kill(), victim.Wait()); !errors.As(err, &exit) {
		t.Fatal(err)
	}
	g.await("the end of the step", func() bool { return len(members(id)) == 0 })
	g.seen = 2
	g.expect(g.runner(90*time.Second), "c", "")
	g.shows("a +"+g.head(), "b +never .*killed")
}

func TestDamagedRecordIsRefused(t *testing.T) {
	g := newRig(t, "a")
	for _, text := range []string{`{"a":{"tu`, "", "null", `{"a":7}`} {
		if err := os.WriteFile(filepath.Join(g.dir, recordFile), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		g.expect(g.release(time.Hour), "", "is damaged")
	}
}

func TestPassDoesNotCountIfItsSourcesChange(t *testing.T) {
	g := newRig(t)
	g.add("moves", commit)
	g.add("dirties", "touch new")
	g.add("cleans", "rm new")
	g.expect(g.runner(time.Hour), "moves dirties cleans", "")
	g.shows(`moves +\w+ \S+ +yes`, "dirties +never .*changed meanwhile", "cleans +never .*changed meanwhile")
	g.shell("touch new")
	g.expect(g.release(time.Hour), "", "the tree differs")
}

func TestFailedSeedKeepsTheCheckRed(t *testing.T) {
	g := newRig(t, "other")
	g.add("seeded", `echo $E2E_SEED >>"$D/seeds"; test $SEED != 7 || test -e fixed`)
	withSeed := func(seed string) *runner {
		r := g.release(time.Hour)
		r.seed = seed
		return r
	}

	g.expect(withSeed("7"), "other seeded", "failed: seeded")
	g.expect(withSeed(""), "seeded", "failed: seeded")
	g.expect(withSeed("8"), "seeded", "failed: seeded")
	g.change("unrelated", "")
	g.expect(withSeed(""), "other seeded", "failed: seeded")
	g.expect(g.release(0), "", "1 steps have not passed")
	g.shows("seeded +never .*must pass with SEED=7$")

	g.change("fixed", "")
	g.expect(withSeed("8"), "other seeded seeded", "")
	g.expect(withSeed(""), "", "")
	if seeds := strings.Join(g.words("seeds"), " "); seeds != "7 7 7 7 7 8" {
		t.Errorf("the step ran with the seeds %s", seeds)
	}
}

func TestMissingPrerequisiteIsNoPass(t *testing.T) {
	g := newRig(t, "a", "engine")
	g.steps[1].needs = "sh no-such-engine"
	g.add("skips", `echo '    cut_test.go:18: cannot run: it needs a disk'`)
	g.expect(g.release(time.Hour), "a skips", "2 steps have not passed")
	g.shows("engine +never .*cannot run: it needs no-such-engine$", "skips +never .*cannot run: it needs a disk")
}

func TestReleaseCheckTakesAsManyCallsAsItNeeds(t *testing.T) {
	g := newRig(t, "a", "b", "c")
	g.expect(g.release(twoSteps), "a b", "1 steps have not passed")
	g.expect(g.release(twoSteps), "c", "")
	g.expect(g.release(twoSteps), "", "")
	g.change("main.go", "package main")
	r := g.release(time.Hour)
	r.only = regexp.MustCompile("b")
	g.expect(r, "b", "2 steps have not passed")
}

func TestArguments(t *testing.T) {
	g := newRig(t, "other")
	g.add("seeded", `echo $SEED,$((SEED + 1000)) >>"$D/seeds"`)
	run := func(args ...string) error {
		return command(t.Context(), append(args, "-record", g.dir, "-budget", "1h"), g.root, g.steps, &g.said)
	}
	if err := errors.Join(run("-steps", "^se", "-seed", "361"), run("-steps", "^se")); err != nil {
		t.Fatal(err)
	}
	if seeds := g.words("seeds"); len(seeds) != 2 || seeds[0] != "361,1361" || len(g.words("begun")) != 2 {
		t.Errorf("steps %v ran with seeds %v", g.words("begun"), seeds)
	}
	for _, bad := range [][]string{{"-steps", "("}, {"-steps", "nothing"}, {"-seed", "1; true"}, {"-budget", "60"}} {
		if run(bad...) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
