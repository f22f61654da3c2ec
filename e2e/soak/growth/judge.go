package growth

import (
	"fmt"
	"slices"
)

const (
	// windowsInHalf divides the last half. In two hours a window has five minutes, and so at least two collections of garbage.
	windowsInHalf = 12
	// minWindowSamples widens the windows of a short run, and of a node that was often too slow to respond.
	minWindowSamples = 3
	// minLoadShare is the part of each planned rate below which a run has shown too little.
	minLoadShare = 0.25
)

// Row is the judgment of one figure.
type Row struct {
	Name     string
	InBytes  bool
	From, To float64 // the lowest values in the first and in the last window of the last half
	Hours    float64 // between these two
	Retained float64 // the growth that the work between them may cause
	Margin   float64
	Ceiling  float64 // the highest allowed value of To, or 0 if there is none
}

// Slope is the growth in an hour.
func (r Row) Slope() float64 { return (r.To - r.From) / r.Hours }

// Problem says why the figure fails, or is empty.
func (r Row) Problem() string {
	switch {
	case r.To-r.From > r.Retained+r.Margin:
		return "grows too fast"
	case r.Ceiling > 0 && r.To > r.Ceiling:
		return "is above its ceiling"
	}
	return ""
}

// Verdict is the judgment of a run, which has passed if there is no problem.
type Verdict struct {
	Rows     []Row
	Problems []string
}

// Judge judges the last half of a run. Of an unfinished one it judges the last half so far, and does not let it pass.
func Judge(run *Run) Verdict {
	var v Verdict
	half := run.lastHalf()
	for _, f := range figures(run.Nodes) {
		row, measured := f.judge(half)
		if !measured {
			v.Problems = append(v.Problems, f.name+" is missing from too many samples")
			continue
		}

		v.Rows = append(v.Rows, row)
		if row.Problem() != "" {
			v.Problems = append(v.Problems, row.Name+" "+row.Problem())
		}
	}

	v.Problems = append(v.Problems, tooLittleWork(run.Rates, half)...)
	if run.Outcome == nil {
		v.Problems = append(v.Problems, "the run has not ended, so its records were not checked")
	} else {
		v.Problems = append(v.Problems, run.Outcome.Findings...)
	}
	return v
}

func (r *Run) lastHalf() []Sample {
	middle := r.Samples[len(r.Samples)-1].Seconds / 2
	return slices.DeleteFunc(slices.Clone(r.Samples), func(s Sample) bool { return s.Seconds < middle })
}

// point is a figure's value in one sample.
type point struct {
	sample *Sample
	value  float64
}

// judge compares the lowest values of two windows. A request in progress or a full buffer raises a figure for a
// moment, but only what is retained raises its lowest value.
func (f figure) judge(half []Sample) (_ Row, measured bool) {
	var points []point
	for i := range half {
		if value, ok := f.read(&half[i]); ok {
			points = append(points, point{&half[i], value})
		}
	}
	window := max(minWindowSamples, len(half)/windowsInHalf)
	if len(points) < 2*window || !spansMost(points, half) {
		return Row{}, false
	}

	// Of equal values, the outermost ones are taken.
	slices.Reverse(points[len(points)-window:])
	from, to := lowest(points[:window]), lowest(points[len(points)-window:])
	return Row{
		Name: f.name, InBytes: f.inBytes, From: from.value, To: to.value, Hours: (to.sample.Seconds - from.sample.Seconds) / 3600,
		Retained: f.cost.total(to.sample) - f.cost.total(from.sample), Margin: f.margin, Ceiling: f.ceiling,
	}, true
}

// spansMost is false if a node has not responded for much of the beginning or the end of the last half.
func spansMost(points []point, half []Sample) bool {
	span := points[len(points)-1].sample.Seconds - points[0].sample.Seconds
	return span >= 0.75*(half[len(half)-1].Seconds-half[0].Seconds)
}

// lowest returns the first of the lowest points.
func lowest(points []point) point {
	low := points[0]
	for _, p := range points {
		if p.value < low.value {
			low = p
		}
	}
	return low
}

// tooLittleWork names each kind of work that has hardly succeeded in the last half. An idle cluster stays level too.
func tooLittleWork(rates Work, half []Sample) (problems []string) {
	first, last := &half[0], &half[len(half)-1]
	for _, kind := range kinds {
		done := kind.of(last.Work) - kind.of(last.Failed) - kind.of(first.Work) + kind.of(first.Failed)
		if planned := kind.of(rates) * (last.Seconds - first.Seconds); done < minLoadShare*planned {
			problems = append(problems, fmt.Sprintf("only %.0f of %.0f planned %s succeeded in the last half", done, planned, kind.name))
		}
	}

	if last.Sizes["backup"] <= first.Sizes["backup"] {
		problems = append(problems, "the backup stored nothing in the last half")
	}
	return problems
}

var kinds = []struct {
	name string
	of   func(Work) float64
}{
	{"records", func(w Work) float64 { return w.Records }},
	{"commits", func(w Work) float64 { return w.Commits }},
	{"transactions", func(w Work) float64 { return w.Transactions }},
	{"short connections", func(w Work) float64 { return w.Connections }},
	{"new groups", func(w Work) float64 { return w.Groups }},
}
