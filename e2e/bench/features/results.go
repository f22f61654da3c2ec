package features

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"lockstep/e2e/bench/report"
)

// The figures of a sample. Each is for one operation, and for all servers of a cluster together.
const (
	Time       = "time"            // milliseconds
	CPU        = "CPU time"        // milliseconds
	Entries    = "Raft entries"    // of all Raft groups
	Requests   = "broker requests" // from nodes, clients and other brokers
	ProduceP99 = "p99 of Produce"  // milliseconds, in the large mode
)

// Result has a row's samples.
type Result struct {
	Row
	Lockstep, Native []report.Sample
	Failed           bool
}

func median(samples []report.Sample, figure string) float64 {
	var values []float64
	for _, s := range samples {
		if v, ok := s[figure]; ok {
			values = append(values, v)
		}
	}
	return report.Median(values)
}

// ratio is NaN for a row that has failed, or has only one side.
func (r Result) ratio() float64 {
	if r.Failed {
		return math.NaN()
	}
	return median(r.Lockstep, Time) / median(r.Native, Time)
}

func (g Goal) verdict(ratio float64) string {
	switch {
	case math.IsNaN(ratio):
		return ""
	case ratio <= g.Goal:
		return "goal met"
	case ratio <= g.Must:
		return "must met"
	}
	return "**missed**"
}

// pair shows a figure of Lockstep, and after a slash that of the native cluster.
func (r Result) pair(figure string) string {
	text := report.Number(median(r.Lockstep, figure))
	if len(r.Native) > 0 {
		text += " / " + report.Number(median(r.Native, figure))
	}
	return text
}

func (r Result) verdict() string {
	if r.Failed {
		return "**failed**"
	}
	return r.goal().verdict(r.ratio())
}

// String is the line that is printed when the row is done.
func (r Result) String() string {
	text := fmt.Sprintf("%s: %s ms, ratio %s, CPU %s ms, %s entries, %s requests", r.ID(), r.pair(Time), report.Number(r.ratio()),
		r.pair(CPU), report.Number(median(r.Lockstep, Entries)), r.pair(Requests))
	if p99 := median(r.Lockstep, ProduceP99); !math.IsNaN(p99) {
		text += fmt.Sprintf(", p99 of Produce %s ms", report.Number(p99))
	}
	return strings.TrimSpace(text + " " + r.verdict())
}

// Run has the results of a run, in the order in which they were measured.
type Run struct {
	Conditions string // the commit, the machine and the settings
	Large      bool
	Results    []Result
}

// Page returns the tables in Markdown.
func (r *Run) Page() string {
	const costs = "Each figure is a median for one operation. CPU time and requests are those of all servers together."
	if r.Large {
		return fmt.Sprintf("# Features at ten times the size\n\n`make bench-features LARGE=1` writes this page, and the [README](README.md) explains it. %s\n\n%s\n\n%s",
			r.Conditions, costs, r.largeTable())
	}
	return fmt.Sprintf("# Features beside a native cluster\n\n`make bench-features` writes this page, and the [README](README.md) explains it. %s\n\n"+
		"%s A figure after a slash is the native cluster's.\n\n%s\n%s\n\n## Costs that grow faster than the input\n\n%s",
		r.Conditions+report.ColdNotice(r.coldRows()), costs, r.table(), r.summary(), r.growth())
}

// coldRows returns the ids of the rows whose ratio rests on samples with a busy compiler.
func (r *Run) coldRows() (ids []string) {
	for _, x := range r.byFeature() {
		if x.HasRatio() && (report.IsCold(x.Lockstep) || report.IsCold(x.Native)) {
			ids = append(ids, x.ID())
		}
	}
	return ids
}

// byFeature returns the rows of the table, with each feature's sizes together.
func (r *Run) byFeature() []Result {
	names := each(all(), func(f *Feature) string { return f.Name })
	rows := slices.DeleteFunc(slices.Clone(r.Results), func(x Result) bool { return x.Reference })
	slices.SortStableFunc(rows, func(a, b Result) int { return slices.Index(names, a.Name) - slices.Index(names, b.Name) })
	return rows
}

func (r *Run) table() string {
	lines := [][]string{{"Row", "Operation", "Time, ms", "Ratio", "Must", "Goal", "Verdict", "CPU, ms", "Raft entries", "Broker requests"}}
	for _, x := range r.byFeature() {
		var must, goal string
		if x.HasRatio() {
			must = fmt.Sprint("≤ ", x.goal().Must)
			goal = fmt.Sprint("≤ ", x.goal().Goal)
		}
		lines = append(lines, []string{"`" + x.ID() + "`", x.title(), x.pair(Time), report.Number(x.ratio()), must, goal, x.verdict(),
			x.pair(CPU), report.Number(median(x.Lockstep, Entries)), x.pair(Requests)})
	}
	return report.Markdown(lines)
}

func (r *Run) largeTable() string {
	lines := [][]string{{"Row", "Operation", "Time, ms", "p99 of Produce, ms", "CPU, ms", "Raft entries", "Broker requests", "Failed requests or elections"}}
	for _, x := range r.byFeature() {
		failures := "none"
		if x.Failed {
			failures = "**yes**"
		}
		lines = append(lines, []string{"`" + x.ID() + "`", x.title(), x.pair(Time), x.pair(ProduceP99), x.pair(CPU), x.pair(Entries), x.pair(Requests), failures})
	}
	return report.Markdown(lines)
}

// summary gives the geometric mean of all ratios, and names the rows that need attention.
func (r *Run) summary() string {
	var sum, count float64
	var missed, failed []string
	for _, x := range r.Results {
		if x.Failed {
			failed = append(failed, "`"+x.ID()+"`")
		}
		if ratio := x.ratio(); !math.IsNaN(ratio) {
			sum += math.Log(ratio)
			count++
		}
		if x.ratio() > x.goal().Must {
			missed = append(missed, fmt.Sprintf("`%s` (%s)", x.ID(), report.Number(x.ratio())))
		}
	}

	text := "No row has a ratio."
	if mean := math.Exp(sum / count); count > 0 {
		text = fmt.Sprintf("The geometric mean of %.0f ratios is **%s** (must ≤ %g, goal ≤ %g): %s.",
			count, report.Number(mean), geometricMean.Must, geometricMean.Goal, geometricMean.verdict(mean))
	}
	if len(missed) > 0 {
		text += "\n\nThese rows are above their must: " + strings.Join(missed, ", ") + "."
	}
	if len(failed) > 0 {
		text += "\n\nThese rows have failed, and are not in the mean: " + strings.Join(failed, ", ") + "."
	}
	return text
}

// growth compares each row of Lockstep with the next smaller one of its feature.
func (r *Run) growth() string {
	var found []string
	smaller := map[string]Result{}
	for _, x := range r.Results {
		if x.Failed || x.Kind == Delivery {
			continue
		}
		if before, ok := smaller[x.Name]; ok {
			found = append(found, x.fasterThanInput(before)...)
		}
		smaller[x.Name] = x
	}

	if len(found) == 0 {
		return "None.\n"
	}
	return strings.Join(found, "")
}

// fasterThanInput returns a list item for each cost that has grown clearly more than the input since a smaller row.
func (r Result) fasterThanInput(smaller Result) (found []string) {
	// Costs scatter by less than this factor. Costs below the floor consist mostly of the servers' background work.
	const margin, floor = 2, 20
	input := float64(r.Size) / float64(smaller.Size)
	if r.Kind == Beside {
		input = 1
	}

	for _, figure := range []string{Time, CPU, Entries, Requests} {
		before, now := median(smaller.Lockstep, figure), median(r.Lockstep, figure)
		if now > floor && now > margin*input*max(before, 1) {
			found = append(found, fmt.Sprintf("- `%s`, %s: %s, after %s for `%s`.\n", r.ID(), figure, report.Number(now), report.Number(before), smaller.ID()))
		}
	}
	return found
}
