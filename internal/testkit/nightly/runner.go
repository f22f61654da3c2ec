package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// stepLimit is the time after which a short step has failed.
const stepLimit = 20 * time.Minute

// runner is one call of make nightly or make release-check.
type runner struct {
	root, dir string // of the checkout, and of the record
	steps     []step
	only      *regexp.Regexp
	seed      string // that the caller has chosen, or empty
	release   bool
	budget    time.Duration
	limit     time.Duration // of one step
	grace     time.Duration // from SIGTERM to SIGKILL
	now       func() time.Time
	out       io.Writer
	// buildPrevious is a line of the shell that writes the previous release's program to $LOCKSTEP_BIN.
	buildPrevious string

	sources sources
	record  record
	ran     map[string]outcome // in this call
}

// run gives the steps their turns, prints the record, and returns why the answer is not "all is well".
func (r *runner) run(ctx context.Context) error {
	r.ran = map[string]outcome{}
	unlock, err := lock(r.dir)
	if err != nil {
		return err
	}
	defer unlock()
	if r.record, err = load(r.dir); err != nil {
		return err
	}
	r.sources.root = r.root
	if err := r.sources.read(); err != nil {
		return err
	}
	err = r.turns(ctx)
	at, gitErr := checkoutAt(r.root)
	r.report(at)
	if err := errors.Join(err, gitErr); err != nil {
		return err
	}
	return r.verdict(at)
}

func (r *runner) turns(ctx context.Context) error {
	end := r.now().Add(r.budget)
	queue := slices.DeleteFunc(slices.Clone(r.steps), func(s step) bool { return !r.only.MatchString(s.name) })
	if len(queue) == 0 {
		return fmt.Errorf("STEPS=%s matches none of the steps above", r.only)
	}
	// By the last turn and not by the last pass, or steps that fail would take every budget.
	slices.SortStableFunc(queue, func(a, b step) int { return r.record[a.name].Turn.Compare(r.record[b.name].Turn) })
	for _, s := range queue {
		if r.takes(s) > end.Sub(r.now()) {
			continue
		}
		at, err := checkoutAt(r.root)
		if err != nil {
			return err
		}
		if r.release && at.changed {
			return errChanged
		}
		if r.release && r.hasValidPass(s) {
			continue
		}
		if err := r.turn(ctx, s, end); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return errors.New("interrupted: the next call goes on from here")
		}
	}
	return nil
}

var errChanged = errors.New("a release is a commit, and the tree differs from it: commit or remove what git status shows")

// limitOf is the time after which a step has failed. A long one needs room for a slow machine and cold caches.
func (r *runner) limitOf(s step) time.Duration {
	return max(r.limit, 2*s.guess)
}

// takes is the time that a step is given credit for: what it took with a quarter to spare, or
// else the table's guess.
func (r *runner) takes(s step) time.Duration {
	if took := r.record[s.name].Takes; took > 0 {
		return min(took+took/4, r.limitOf(s))
	}
	return min(s.guess, r.limitOf(s))
}

// hasValidPass is false if the step's sources cannot be determined. Its turn then reports why.
func (r *runner) hasValidPass(s step) bool {
	h := r.record[s.name]
	if h.Passed.Fingerprint == "" {
		return false
	}
	fingerprint, err := r.sources.fingerprint(s)
	return err == nil && h.validFor(fingerprint)
}

// seedsOf returns the seeds that have not passed, and the caller's. A new seed is drawn only if there is no other.
func (r *runner) seedsOf(s step) []string {
	seeds := slices.Clone(r.record[s.name].OpenSeeds)
	if r.seed != "" && !slices.Contains(seeds, r.seed) {
		seeds = append(seeds, r.seed)
	}
	if len(seeds) == 0 {
		seeds = append(seeds, strconv.Itoa(1+rand.IntN(1_000_000_000)))
	}
	return seeds
}

// turn runs one step with each of its seeds, until one does not pass or the budget ends.
func (r *runner) turn(ctx context.Context, s step, end time.Time) error {
	if missing := s.missing(); missing != "" {
		h := r.record[s.name]
		h.Outcome, h.Reason = cannotRun, "it needs "+missing
		return r.end(s, h, 0)
	}
	for _, seed := range r.seedsOf(s) {
		if err := r.runWithSeed(ctx, s, seed, end.Sub(r.now())); err != nil || r.ran[s.name] != passed {
			return err
		}
	}
	return nil
}

// runWithSeed runs a step for at most the time that is left, and records it.
func (r *runner) runWithSeed(ctx context.Context, s step, seed string, left time.Duration) error {
	before, err := r.currentSources(s)
	if err != nil {
		return err
	}

	// Should a step take this program down, the next call begins with another.
	h := r.record[s.name]
	waitsSince, began := h.Turn, r.now()
	h.Turn, h.Outcome, h.Reason = began, killed, ""
	if !slices.Contains(h.OpenSeeds, seed) {
		h.OpenSeeds = append(h.OpenSeeds, seed)
	}
	r.record[s.name] = h
	if err := r.record.save(r.dir); err != nil {
		return err
	}

	h.Outcome, h.Reason = r.attempt(ctx, s, seed, left)
	took := r.now().Sub(began)
	after, err := r.currentSources(s)
	switch h.Outcome {
	case passed:
		h.Takes = took
		if err != nil || after.Fingerprint != before.Fingerprint {
			h.Outcome = uncounted
		}
	case stopped:
		h.Turn = waitsSince
	}
	h.note(seed, before)

	// An early end says nothing about the time of a whole run, but a late one does.
	if took > h.Takes && (h.Takes > 0 || took > s.guess) {
		h.Takes = took
	}
	return r.end(s, h, took)
}

// currentSources reads the tree again, and returns what a run of the step would test now.
func (r *runner) currentSources(s step) (result, error) {
	at, err := checkoutAt(r.root)
	if err := errors.Join(err, r.sources.read()); err != nil {
		return result{}, err
	}
	fingerprint, err := r.sources.fingerprint(s)
	return result{at.commit, fingerprint, r.now()}, err
}

// skipped is how a test says that the machine lacks something. Go takes such a test for passed.
var skipped = regexp.MustCompile(`(?m)^\s+\w+\.go:\d+: cannot run: (.*)`)

// attempt runs a step's command, with its output in a file.
func (r *runner) attempt(ctx context.Context, s step, seed string, left time.Duration) (_ outcome, reason string) {
	// Without E2E_SEED some tests would draw a seed of their own, which no later call could repeat.
	line := "SEED=" + seed + "; export E2E_SEED=$SEED; " + s.command
	if r.release {
		line = reportPauses + line
	}
	fmt.Fprintf(r.out, "=== %s: %s\n", s.name, line)
	bounded, cancel := context.WithTimeout(ctx, min(left, r.limitOf(s)))
	defer cancel()
	log := r.logOf(s, ".log")
	err := execute(bounded, r.root, line, log, r.grace)
	said, readErr := os.ReadFile(log)
	if err == nil && r.release {
		err = r.comparePauses(bounded, s, line, said)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return stopped, "by a signal"
	case errors.Is(err, context.DeadlineExceeded) && left < r.limitOf(s):
		return stopped, "by the budget"
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("it did not end in %s", r.limitOf(s))
	}
	if err = errors.Join(err, readErr); err != nil {
		// Under another name, so that a later pass does not replace it.
		kept := r.logOf(s, ".failed.log")
		err = errors.Join(err, os.Rename(log, kept))
		fmt.Fprint(r.out, lastLines(string(said), 20))
		return failed, fmt.Sprintf("%v; see %s", err, kept)
	}
	if m := skipped.FindSubmatch(said); m != nil {
		return cannotRun, string(m[1])
	}
	return passed, ""
}

func (r *runner) logOf(s step, suffix string) string {
	return filepath.Join(r.dir, strings.ReplaceAll(s.name, "/", "_")+suffix)
}

func (r *runner) end(s step, h history, took time.Duration) error {
	fmt.Fprintf(r.out, "--- %s (%s): %s\n", s.name, took.Round(time.Second), h.lastRun())
	r.record[s.name], r.ran[s.name] = h, h.Outcome
	return r.record.save(r.dir)
}

// checkout is what a step tests.
type checkout struct {
	commit  string
	changed bool // files differ from the commit, or are not in it
}

func checkoutAt(root string) (checkout, error) {
	head, err := exec.Command("git", "-C", root, "rev-parse", "HEAD").Output()
	if err != nil {
		return checkout{}, fmt.Errorf("git rev-parse HEAD: %w; run this in a git checkout", err)
	}
	status, err := exec.Command("git", "-C", root, "--no-optional-locks", "status", "--porcelain", "--untracked-files=normal").Output()
	if err != nil {
		return checkout{}, fmt.Errorf("git status: %w", err)
	}
	return checkout{strings.TrimSpace(string(head)), len(status) > 0}, nil
}
