package main

import (
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"
)

// report prints every step with the commit at which it last passed, and whether that pass is still valid.
func (r *runner) report(at checkout) {
	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nSTEP\tLAST PASSED\tVALID\tNEEDS\tLAST RUN (* in this call)")
	never := 0
	for _, s := range r.steps {
		h := r.record[s.name]
		pass, last := fmt.Sprintf("%.8s %s", h.Passed.Commit, h.Passed.At.Format(time.DateOnly)), h.lastRun()
		if h.Passed.Commit == "" {
			pass = "never"
			never++
		} else if h.Outcome == passed && h.Failed.Fingerprint == h.Passed.Fingerprint {
			last += ", after a failure with the same sources; see " + r.logOf(s, ".failed.log")
		}
		if len(h.OpenSeeds) > 0 {
			last += "; must pass with SEED=" + strings.Join(h.OpenSeeds, " and SEED=")
		}
		valid := "no"
		if r.hasValidPass(s) {
			valid = "yes"
		}
		if r.ran[s.name] != "" {
			last = "* " + last
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", s.name, pass, valid, r.takes(s).Round(time.Second), last)
	}
	_ = w.Flush() // there is nobody else to tell
	open, needs := r.open()
	fmt.Fprintf(r.out, "\n%d of %d steps have a valid pass for %.8s, and %d have never passed. The %d that are left need about %d min.\n",
		len(r.steps)-open, len(r.steps), at.commit, never, open, int(needs.Round(time.Minute).Minutes()))
	if at.changed {
		fmt.Fprintln(r.out, "The tree differs from that commit: see git status.")
	}
}

func (h history) lastRun() string {
	switch {
	case h.Outcome == "":
		return "-"
	case h.Reason == "":
		return string(h.Outcome)
	}
	return string(h.Outcome) + ": " + strings.ReplaceAll(h.Reason, "\n", "; ")
}

// open counts the steps without a valid pass, and their time.
func (r *runner) open() (n int, needs time.Duration) {
	for _, s := range r.steps {
		if !r.hasValidPass(s) {
			n, needs = n+1, needs+r.takes(s)
		}
	}
	return n, needs
}

// verdict is nil for a nightly run in which something passed and nothing failed, and for a
// release on which every step has passed.
func (r *runner) verdict(at checkout) error {
	var failures []string
	passes := 0
	for _, s := range r.steps {
		if o := r.ran[s.name]; o == failed {
			failures = append(failures, s.name)
		} else if o == passed || o == uncounted {
			passes++
		}
	}
	open, _ := r.open()
	switch {
	case len(failures) > 0:
		return fmt.Errorf("failed: %s", strings.Join(failures, " "))
	case r.release && at.changed:
		return errChanged
	case r.release && open > 0:
		return fmt.Errorf("%d steps have not passed with these sources: call make release-check again", open)
	case !r.release && passes == 0 && r.budget > 0:
		return errors.New("no step came to its end: raise BUDGET, or install what the steps need")
	}
	return nil
}

// lastLines returns the end of a text, indented.
func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	var b strings.Builder
	for _, line := range lines[max(0, len(lines)-n):] {
		fmt.Fprintf(&b, "    %.300s\n", line)
	}
	return b.String()
}
