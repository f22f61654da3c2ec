package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

// A test's limit for a pause may be missed only because the machine is busy. In the release check the tests therefore print their
// pauses (harness.WantPause), and the same command then measures the previous release on the same machine.
const reportPauses = "export E2E_PAUSES=report; "

// pause is how long clients waited, as a test has printed it.
type pause struct {
	took, limit time.Duration
	median      bool
}

var pauseLine = regexp.MustCompile(`(median|longest) pause of ("[^"]*"): (\S+) \(limit (\S+)\)`)

// pausesIn returns the pauses in a step's output by their names. If a name occurs several times, its longest pause counts.
func pausesIn(output []byte) map[string]pause {
	all := map[string]pause{}
	for _, m := range pauseLine.FindAllSubmatch(output, -1) {
		took, tookErr := time.ParseDuration(string(m[3]))
		limit, limitErr := time.ParseDuration(string(m[4]))
		name := fmt.Sprintf("the %s pause of %s", m[1], m[2])
		if tookErr == nil && limitErr == nil && took >= all[name].took {
			all[name] = pause{took, limit, string(m[1]) == "median"}
		}
	}
	return all
}

// needsComparison is false for a single pause within its limit. Single pauses vary too much to show that a build is slower.
func (p pause) needsComparison() bool { return p.median || p.took > p.limit }

// clearlyLonger allows for what two runs of one build differ by: election timeouts are random, and clients back off.
func (p pause) clearlyLonger(before pause) bool {
	return p.took > before.took+before.took/2+250*time.Millisecond
}

// comparePauses runs a step's command with the previous release if the step's output asks for it. That run may fail, as long as
// it has measured the same pauses, and this build's are within their limits.
func (r *runner) comparePauses(ctx context.Context, s step, line string, output []byte) error {
	now := pausesIn(output)
	maps.DeleteFunc(now, func(_ string, p pause) bool { return !p.needsComparison() })
	if len(now) == 0 {
		return nil
	}

	dir, err := filepath.Abs(filepath.Join(r.dir, "previous-release"))
	if err != nil {
		return err
	}
	log := r.logOf(s, ".previous.log")
	line = fmt.Sprintf(`export LOCKSTEP_BIN='%s/lockstep'; (%s) || exit; %s`, dir, r.buildPrevious, line)
	runErr := execute(ctx, r.root, line, log, r.grace)
	if ctx.Err() != nil {
		return runErr
	}
	said, err := os.ReadFile(log)
	if err != nil {
		return err
	}

	previous := pausesIn(said)
	for _, name := range slices.Sorted(maps.Keys(now)) {
		before, measured := previous[name]
		verdict := fmt.Errorf("%s is %s, and %s with the previous release", name, now[name].took, before.took)
		if !measured {
			verdict = fmt.Errorf("%s is %s, and the previous release has no result in %s", name, now[name].took, log)
		}
		fmt.Fprintf(r.out, "    %v\n", verdict)
		// In a run that has failed, a pause may never have ended. It then says nothing about the machine.
		unexcused := runErr != nil && now[name].took > now[name].limit
		if !measured || unexcused || now[name].clearlyLonger(before) {
			err = errors.Join(err, verdict)
		}
	}
	return err
}
