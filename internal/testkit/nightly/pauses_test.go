package main

import (
	"testing"
	"time"
)

func TestPausesAreJudgedBesideThePreviousRelease(t *testing.T) {
	for name, c := range map[string]struct{ kind, now, previous, begun, failure string }{
		"a single pause within its limit":   {"longest", "2s", "0.1s", "kill", ""},
		"a busy machine":                    {"longest", "5s", "4s", "kill kill", ""},
		"a single pause that has grown":     {"longest", "5s", "1s", "kill kill", "failed: kill"},
		"a median as before":                {"median", "450ms", "400ms", "kill kill", ""},
		"a median that has grown":           {"median", "1.5s", "400ms", "kill kill", "failed: kill"},
		"no result of the previous release": {"median", "400ms", "none", "kill kill", "failed: kill"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t)
			g.add("kill", `test "$E2E_PAUSES" = report && took=$(cat "$LOCKSTEP_BIN" 2>/dev/null || echo `+c.now+`) &&
				echo "    kill_test.go:9: `+c.kind+` pause of \"TestKill, producers\": $took (limit 3s)"`)
			r := g.release(time.Hour)
			r.buildPrevious = `mkdir -p "$(dirname "$LOCKSTEP_BIN")" && echo ` + c.previous + ` >"$LOCKSTEP_BIN"`
			g.expect(r, c.begun, c.failure)
		})
	}
}

func TestFailedRunOfThePreviousReleaseExcusesNothing(t *testing.T) {
	g := newRig(t)
	g.add("kill", `echo 'longest pause of "TestKill": 60s (limit 3s)'; test -z "$LOCKSTEP_BIN"`)
	r := g.release(time.Hour)
	r.buildPrevious = "true"
	g.expect(r, "kill kill", "failed: kill")
}

func TestFailedCheckOfSafetyIsNotComparedAway(t *testing.T) {
	g := newRig(t)
	g.add("kill", `echo 'median pause of "TestKill": 1s (limit 3s)'; echo a record is lost; false`)
	g.expect(g.release(time.Hour), "kill", "failed: kill")
}
