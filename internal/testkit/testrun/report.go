package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// longMark is in the output of a test that -short leaves out. See docs/internals/development.md.
const longMark = ": long: "

// event is a line of go test -json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

// outputs holds what the unfinished tests of a package have printed, by test. The package's own lines have the empty name.
type outputs map[string][]string

// report turns events into lines for a reader. One goroutine uses it.
type report struct {
	w            io.Writer
	timeout      time.Duration
	began, shown time.Time

	running                map[string]outputs // by package
	packages, passed, long int
	notes                  []string // for the summary
}

func newReport(w io.Writer, timeout time.Duration) *report {
	return &report{w: w, timeout: timeout, began: time.Now(), shown: time.Now(), running: make(map[string]outputs)}
}

func (r *report) read(line []byte) {
	var e event
	err := json.Unmarshal(line, &e)
	switch {
	case err != nil:
		fmt.Fprintf(r.w, "%s", line)
		return
	case e.Package == "": // the compiler's messages
		fmt.Fprint(r.w, e.Output)
		return
	case r.running[e.Package] == nil:
		r.running[e.Package] = make(outputs)
	}

	ended := e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
	switch tests := r.running[e.Package]; {
	case !ended:
		tests[e.Test] = append(tests[e.Test], e.Output)
	case e.Test != "":
		r.endTest(e, tests[e.Test])
		delete(tests, e.Test)
	default:
		r.endPackage(e, tests)
		delete(r.running, e.Package)
	}
}

func (r *report) endTest(e event, lines []string) {
	switch output := strings.Join(lines, ""); {
	case e.Action == "pass":
		r.passed++
	case e.Action == "fail":
		fmt.Fprint(r.w, output)
		r.note("FAIL %s %s", e.Package, e.Test)
	case strings.Contains(output, longMark):
		r.long++
	default:
		r.note("skipped %s %s: %s", e.Package, e.Test, lastLogged(lines))
	}
}

// lastLogged returns the last of a test's own lines, which go test indents.
func lastLogged(lines []string) string {
	for _, line := range slices.Backward(lines) {
		if strings.HasPrefix(line, " ") {
			return strings.TrimSpace(line)
		}
	}
	return "it gives no reason"
}

func (r *report) endPackage(e event, unfinished outputs) {
	switch e.Action {
	case "pass":
		r.packages++
		r.show("ok    %s (%.1f s)", e.Package, e.Elapsed)
	case "fail": // after a panic or the timeout, the cause is in a test that never ended
		for _, name := range slices.Sorted(maps.Keys(unfinished)) {
			fmt.Fprint(r.w, strings.Join(unfinished[name], ""))
		}
		r.show("FAIL  %s (%.1f s)", e.Package, e.Elapsed)
		r.note("FAIL %s", e.Package)
	}

	if e.Elapsed > r.timeout.Seconds()/4 {
		r.note("warning: %s took %.0f s, over a quarter of its timeout of %s", e.Package, e.Elapsed, r.timeout)
	}
}

func (r *report) showRunning() {
	if len(r.running) == 0 {
		r.show("...   compiling, which takes minutes the first time")
		return
	}
	r.show("...   %d tests have passed; running %s", r.passed, strings.Join(slices.Sorted(maps.Keys(r.running)), ", "))
}

func (r *report) summarize() {
	r.show("%d packages and %d tests have passed, subtests included", r.packages, r.passed)
	if r.long > 0 {
		fmt.Fprintf(r.w, "%d long tests were left out: make test SHORT=false runs them\n", r.long)
	}
	for _, note := range r.notes {
		fmt.Fprintln(r.w, note)
	}
}

func (r *report) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r *report) show(format string, args ...any) {
	r.shown = time.Now()
	seconds := int(r.shown.Sub(r.began).Seconds())
	fmt.Fprintf(r.w, "%2d:%02d  %s\n", seconds/60, seconds%60, fmt.Sprintf(format, args...))
}
