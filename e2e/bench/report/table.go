package report

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

const none = "–"

// result is a line with its figures. What is missing is NaN.
type result struct {
	Line
	row   string             // its id; a line that sums rows up has a short name
	of    map[string]float64 // by side
	batch [2]float64         // bytes, at Lockstep and at the side that it is compared with
	ratio float64
	older []float64 // ratios to the older build, one for each round, sorted
}

// results are the lines of the rows that have samples, and the two that sum them up.
func (r *Run) results() (all []result) {
	var overFlushed []float64
	for _, row := range Rows(r.Span) {
		produces := row.Kind == Throughput || row.Kind == PerfTest || row.Kind == JavaProducer
		if !produces && len(overFlushed) > 0 {
			all = append(all, result{row: "median over flushed", ratio: Median(overFlushed), batch: [2]float64{math.NaN(), math.NaN()},
				Title:  "Median of the producers' throughput rows (ratio: to the flushed native cluster)",
				Figure: MiB, Against: Flushed, AtLeast: 2})
			overFlushed = nil
		}
		if r.Samples[row.ID] == nil {
			continue
		}
		for _, line := range row.Lines {
			x := result{Line: line, row: row.ID, of: map[string]float64{}, batch: [2]float64{r.Median(row.ID, Lockstep, Batch), r.Median(row.ID, line.Against, Batch)}}
			for side := range r.Samples[row.ID] {
				x.of[side] = r.Median(row.ID, side, line.Figure)
			}
			x.ratio, x.older = x.at(Lockstep)/x.at(line.Against), r.ratiosToOlder(row.ID, line.Figure)
			if line.Over != "" {
				x.of = map[string]float64{Lockstep: x.at(Lockstep)}
				x.ratio = x.at(Lockstep) / r.Median(line.Over, Lockstep, line.Figure)
			}
			if v := x.at(Lockstep) / x.at(Flushed); produces && line.Figure == MiB && !row.Extra && !math.IsNaN(v) {
				overFlushed = append(overFlushed, v)
			}
			all = append(all, x)
		}
	}
	if peaks := r.peaks(); len(peaks) > 0 {
		all = append(all, result{row: "any", of: peaks, ratio: math.NaN(), batch: [2]float64{math.NaN(), math.NaN()},
			Title: "Peak memory of a node in any workload", Figure: Peak, Unit: "MiB", AtMost: BudgetMiB})
	}
	return all
}

// ratiosToOlder pairs the samples of a round: the machine's speed changes between rounds.
func (r *Run) ratiosToOlder(row, figure string) (ratios []float64) {
	ours, older := r.values(row, Lockstep, figure), r.values(row, Older, figure)
	for i := range min(len(ours), len(older)) {
		ratios = append(ratios, ours[i]/older[i])
	}
	slices.Sort(ratios)
	return ratios
}

// toOlder is the median ratio, with the range of the middle half.
func (x result) toOlder() string {
	n := len(x.older)
	if n < 2 {
		return ratio(x.at(Lockstep) / x.at(Older))
	}
	return fmt.Sprintf("%s (%s to %s)", ratio(Median(x.older)), ratio(x.older[n/4]), ratio(x.older[n-1-n/4]))
}

// peaks are by side. A limit is about the worst sample, not the median.
func (r *Run) peaks() map[string]float64 {
	peaks := map[string]float64{}
	for row, by := range r.Samples {
		for side := range by {
			for _, v := range r.values(row, side, Peak) {
				peaks[side] = max(peaks[side], v)
			}
		}
	}
	return peaks
}

func (x result) at(side string) float64 {
	if v, ok := x.of[side]; ok {
		return v
	}
	return math.NaN()
}

// goal returns the goal as text, and whether it is met.
func (x result) goal() (goal, met string) {
	got, unit := x.ratio, ""
	if x.Against == "" && x.Over == "" || x.InUnit {
		got, unit = x.at(Lockstep), " "+x.Unit
	}
	var ok bool
	switch {
	case x.AtLeast > 0 && x.AtMost > 0:
		goal, ok = fmt.Sprintf("%g to %g%s", x.AtLeast, x.AtMost, unit), got >= x.AtLeast && got <= x.AtMost
	case x.AtLeast > 0:
		goal, ok = fmt.Sprintf("≥ %g%s", x.AtLeast, unit), got >= x.AtLeast
	case x.AtMost > 0:
		goal, ok = fmt.Sprintf("≤ %g%s", x.AtMost, unit), got <= x.AtMost
	default:
		return none, none
	}
	switch {
	case math.IsNaN(got):
		return goal, none
	case ok:
		return goal, "yes"
	}
	return goal, "**no**"
}

// Text is everything that a run has to say.
func (r *Run) Text() string {
	builds := "Build " + r.Commit
	if r.Older != "" {
		builds += ", beside " + r.Older
	}
	if r.Resumed > 0 {
		builds += fmt.Sprintf(", measured in %d parts", r.Resumed+1)
	}
	return builds + ".\n\n" + r.Details() + "\n" + r.Table() +
		titled("CPU of one machine, in thousandths of a core for each MiB/s", r.Sizing()) +
		titled("Compared with one plain broker", r.BesideOneBroker()) + titled("Goals", r.Goals()) + r.Variants()
}

// titled puts a heading above a table, unless the table is empty.
func titled(heading, table string) string {
	if table == "" {
		return ""
	}
	return "\n## " + heading + "\n\n" + table
}

// conditions says on which machine, and for how long, the figures were measured.
func (r *Run) conditions() string {
	return fmt.Sprintf("Measured on %s. Each figure is the median of up to %d rounds of %d s.", r.Machine, r.Rounds, r.Span) +
		ColdNotice(r.coldRows())
}

// Table has a line for each figure. Sides without samples have no column.
func (r *Run) Table() string {
	results := r.results()
	shown := slices.DeleteFunc(slices.Clone(sides), func(side string) bool {
		return !slices.ContainsFunc(results, func(x result) bool { return !math.IsNaN(x.at(side)) })
	})
	head := []string{"Measurement", "Batch in bytes: Lockstep, native", "Unit"}
	for _, side := range shown {
		head = append(head, Names[side])
	}
	older := slices.Contains(shown, Older)
	if older {
		head = append(head, "Ratio to older (middle half)")
	}
	lines := [][]string{append(head, "Ratio")}
	for _, x := range results {
		batch := Number(x.batch[0])
		if !math.IsNaN(x.batch[1]) {
			batch += ", " + Number(x.batch[1])
		}
		cells := []string{x.Title, batch, x.Unit}
		for _, side := range shown {
			cells = append(cells, Number(x.at(side)))
		}
		if older {
			cells = append(cells, x.toOlder())
		}
		lines = append(lines, append(cells, ratio(x.ratio)))
	}
	return r.conditions() + " The ratio is Lockstep's figure divided by the native cluster's, unless the row names another base.\n\n" +
		Markdown(lines)
}

// Goals has a line for each figure that has a goal. It also gives the id by which ROWS selects the row.
func (r *Run) Goals() string {
	lines := [][]string{{"Row", "Measurement", "Goal", "Met"}}
	for _, x := range r.results() {
		if goal, met := x.goal(); goal != none {
			lines = append(lines, []string{x.row, x.Title, goal, met})
		}
	}
	return Markdown(lines)
}

// Sizing is the CPU that one of three machines needs for each MiB/s that clients write.
func (r *Run) Sizing() string {
	lines := [][]string{{"Batches", "Batch size in bytes", "Node and broker", "Node alone", "MiB/s for each core", "Native broker"}}
	for _, row := range [][2]string{{smallestRow, "Smallest"}, {FirstRow, "Small"}, {largeRow, "Large"}} {
		if cost := r.Median(row[0], Lockstep, NodeCost); !math.IsNaN(cost) {
			lines = append(lines, []string{row[1], Number(r.Median(row[0], Lockstep, Batch)), Number(cost),
				Number(r.Median(row[0], Lockstep, ProxyCost)), Number(1000 / cost), Number(r.Median(row[0], Native, NodeCost))})
		}
	}
	if len(lines) == 1 {
		return ""
	}
	return Markdown(lines)
}

// details are the columns of Details.
var details = [][2]string{
	{Records, "records/s"}, {Batch, "batch, B"}, {BatchRecords, "records in a batch"}, {Parts, "parts in a merged batch"},
	{Requests, "clients' requests/s"}, {BrokerRequests, "brokers' requests/s"},
	{ClientCPU, "cores: client"}, {ProxyCPU, "proxies"}, {BrokerCPU, "brokers"}, {CompilerCPU, "of that JIT"},
	{RestingCPU, "resting sides"}, {MachineCPU, "machine"}, {Drain, "drain, ms"}, {P50, "p50, ms"}, {P99, "p99, ms"},
	{Queue, "p50 queue"}, {Commit, "commit"}, {Visible, "visible"}, {Written, "written per byte"}, {Peak, "node, MiB"},
	{Foretold, "estimated, s"}, {Left, "actual, s"},
}

// Details has a line for each row and side: the range of its figure, and what it cost.
func (r *Run) Details() string {
	lines := [][]string{{"row", "side", "samples", "range"}}
	for _, d := range details {
		lines[0] = append(lines[0], d[1])
	}
	for _, row := range Rows(r.Span) {
		for _, side := range sides {
			vs := r.values(row.ID, side, row.Lines[0].Figure)
			if len(vs) == 0 {
				continue
			}
			cells := []string{row.ID, Names[side], strconv.Itoa(len(vs)), Number(slices.Min(vs)) + " to " + Number(slices.Max(vs)) + " " + row.Lines[0].Unit}
			for _, d := range details {
				cells = append(cells, Number(r.Median(row.ID, side, d[0])))
			}
			lines = append(lines, cells)
		}
	}
	return Markdown(lines)
}

// Describe is a sample in one line.
func (row Row) Describe(s Sample) string {
	var parts []string
	for _, l := range row.Lines {
		if v, ok := s[l.Figure]; ok {
			parts = append(parts, Number(v)+" "+l.Unit)
		}
	}
	for _, d := range details {
		if v, ok := s[d[0]]; ok {
			parts = append(parts, d[1]+" "+Number(v))
		}
	}
	return strings.Join(parts, "; ")
}

// Markdown makes a table whose first line is the head.
func Markdown(lines [][]string) string {
	var w strings.Builder
	for i, cells := range lines {
		w.WriteString("| " + strings.Join(cells, " | ") + " |\n")
		if i == 0 {
			w.WriteString(strings.Repeat("|---", len(cells)) + "|\n")
		}
	}
	return w.String()
}

// Number has three digits that count, or all before the point.
func Number(v float64) string {
	switch {
	case v >= 99.95 && !math.IsInf(v, 0):
		return fmt.Sprintf("%.0f", v)
	case v >= 9.995 && !math.IsInf(v, 0):
		return fmt.Sprintf("%.1f", v)
	}
	return ratio(v)
}

func ratio(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return none
	}
	return fmt.Sprintf("%.2f", v)
}
