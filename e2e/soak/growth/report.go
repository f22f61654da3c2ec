package growth

import (
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
)

// Report judges a file of samples, and prints the load and the table of slopes. It returns an error unless the run has passed.
func Report(w io.Writer, name string) error {
	file, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	run, err := Parse(file)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}

	verdict := Judge(run)
	printLoad(w, run)
	if err := printRows(w, verdict.Rows); err != nil {
		return err
	}
	if len(verdict.Problems) > 0 {
		return fmt.Errorf("the soak has not passed:\n  %s", strings.Join(verdict.Problems, "\n  "))
	}

	fmt.Fprintf(w, "\nThe soak has passed. Each of %d acknowledged records is stored once.\n", run.Outcome.Acknowledged)
	return nil
}

func printLoad(w io.Writer, run *Run) {
	first, last := &run.Samples[0], &run.Samples[len(run.Samples)-1]
	fmt.Fprintf(w, "%s: %d samples in %.0f of %.0f seconds\n", run.Version, len(run.Samples), last.Seconds, run.Seconds)
	for _, kind := range kinds {
		fmt.Fprintf(w, "%s: %.0f, of which %.0f failed\n", kind.name, kind.of(last.Work), kind.of(last.Failed))
	}

	fmt.Fprintf(w, "operations slower than a second: %.0f; the slowest took %.1f s\n", last.Slow, last.Longest)
	fmt.Fprintf(w, "elections, as new Raft terms: %.0f\n", last.terms()-first.terms())
	for id := 1; id <= run.Nodes; id++ {
		fmt.Fprintf(w, "node %d: %.0f KiB of warnings that it got no CPU\n", id, last.pauseBytes(id)/kib)
	}
	fmt.Fprintln(w)
}

func printRows(w io.Writer, rows []Row) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "figure\tfrom\tto\tslope/h\tallowed/h\tmargin\tverdict")
	for _, r := range rows {
		fmt.Fprintf(table, "%s\t", r.Name)
		for _, value := range []float64{r.From, r.To, r.Slope(), r.Retained / r.Hours, r.Margin} {
			fmt.Fprintf(table, "%s\t", r.format(value))
		}
		fmt.Fprintln(table, r.verdict())
	}
	return table.Flush()
}

func (r Row) verdict() string {
	switch {
	case r.Problem() != "":
		return "FAILS: it " + r.Problem()
	case r.To <= r.From:
		return "level"
	case r.To-r.From <= r.Retained:
		return "follows the retained data"
	}
	return "within its margin"
}

func (r Row) format(value float64) string {
	if r.InBytes {
		return fmt.Sprintf("%.0f KiB", value/kib)
	}
	return fmt.Sprintf("%.0f", value)
}
