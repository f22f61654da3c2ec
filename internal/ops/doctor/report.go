package doctor

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// severityRank is higher for findings that need attention sooner.
var severityRank = map[Severity]int{OK: 0, Unknown: 1, Warning: 2, Error: 3}

// Print writes every finding, the most severe first.
func Print(w io.Writer, found []Finding) error {
	bySeverity := func(a, b Finding) int { return severityRank[b.Severity] - severityRank[a.Severity] }

	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, f := range slices.SortedStableFunc(slices.Values(found), bySeverity) {
		fmt.Fprintf(t, "%s\t%s\t%s\n", f.Severity, f.Check, f.What)
		if f.Why != "" {
			fmt.Fprintf(t, "\t\twhy: %s\n", f.Why)
		}
		if f.Next != "" {
			fmt.Fprintf(t, "\t\tnext: %s\n", f.Next)
		}
	}
	return t.Flush()
}

// PrintReport writes what needs attention, and a last line that counts the passed checks. It lists those only if verbose is set. The
// estimated pause of a migration is always listed, because the operator decides by it when to restart the broker.
func PrintReport(w io.Writer, found []Finding, verbose bool) error {
	var shown []Finding
	passed := 0
	for _, f := range found {
		if f.Severity == OK {
			passed++
		}
		if verbose || f.Severity != OK || f.Pause > 0 {
			shown = append(shown, f)
		}
	}
	if err := Print(w, shown); err != nil {
		return err
	}

	summary := fmt.Sprintf("%d of %d checks passed", passed, len(found))
	if len(shown) < len(found) {
		summary += "; --verbose lists them"
	}
	_, err := fmt.Fprintln(w, summary)
	return err
}
