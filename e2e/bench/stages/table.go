package stages

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Column is the time of a typical record. It is the mean of the records from the 40th to the 60th percentile: unlike medians, such
// means add up.
type Column struct {
	Title string

	steps  map[step]float64 // microseconds
	begins map[step]float64 // the mean time from the start of the stage, for the order of rows
}

// Column fails unless the traces have at least half of the records. They begin and end at slightly different times.
func (c Cluster) Column(title string, records []Record) (Column, error) {
	var paths []path
	for _, r := range records {
		if p := c.path(r); p != nil {
			paths = append(paths, p)
		}
	}
	if len(paths) == 0 || 2*len(paths) < len(records) {
		return Column{}, fmt.Errorf("%w: %d of %d records have all marks", errIncomplete, len(paths), len(records))
	}

	slices.SortFunc(paths, func(a, b path) int { return cmp.Compare(a.total(), b.total()) })
	return meanOf(title, paths[len(paths)*2/5:len(paths)*3/5+1]), nil
}

var errIncomplete = errors.New("the traces are incomplete")

func meanOf(title string, paths []path) Column {
	column := Column{Title: title, steps: map[step]float64{}, begins: map[step]float64{}}
	counts := map[step]float64{}
	for _, p := range paths {
		p = slices.SortedStableFunc(slices.Values(p), func(a, b span) int { return cmp.Compare(a.from, b.from) })
		places := map[int]float64{}
		for _, s := range p {
			if s.to == s.from {
				continue
			}
			places[s.stage]++
			counts[s.step]++
			column.steps[s.step] += float64(s.to-s.from) / 1000 / float64(len(paths))
			column.begins[s.step] += (places[s.stage] - column.begins[s.step]) / counts[s.step]
		}
	}
	return column
}

// Table returns the columns as Markdown, in microseconds. The steps of a stage that stay below least in every column share a row.
func Table(columns []Column, least float64) string {
	var out strings.Builder
	out.WriteString("| Stage | Step |")
	for _, c := range columns {
		fmt.Fprintf(&out, " %s |", c.Title)
	}
	out.WriteString("\n|---|---|" + strings.Repeat("---|", len(columns)) + "\n")

	row := func(stage, name string, steps ...step) {
		fmt.Fprintf(&out, "| %s | %s |", stage, name)
		for _, c := range columns {
			fmt.Fprintf(&out, " %.0f |", c.sum(steps))
		}
		out.WriteString("\n")
	}
	all := stepsOf(columns)
	for stage, name := range stageNames {
		steps := slices.DeleteFunc(slices.Clone(all), func(s step) bool { return s.stage != stage })
		row(name, "all", steps...)

		var short []step
		for _, s := range steps {
			if slices.ContainsFunc(columns, func(c Column) bool { return c.steps[s] >= least }) {
				row("", s.name, s)
			} else {
				short = append(short, s)
			}
		}
		if len(short) > 0 {
			row("", "shorter steps", short...)
		}
	}
	row("Producer to consumer", "all", all...)
	return out.String()
}

func (c Column) sum(steps []step) (microseconds float64) {
	for _, s := range steps {
		microseconds += c.steps[s]
	}
	return microseconds
}

// stepsOf returns the steps of all columns, in the order in which they usually happen.
func stepsOf(columns []Column) (all []step) {
	begins := map[step]float64{}
	for _, c := range columns {
		for s, begin := range c.begins {
			if _, known := begins[s]; !known {
				all = append(all, s)
				begins[s] = begin
			}
		}
	}
	slices.SortFunc(all, func(a, b step) int { return cmp.Or(cmp.Compare(begins[a], begins[b]), cmp.Compare(a.name, b.name)) })
	return all
}
