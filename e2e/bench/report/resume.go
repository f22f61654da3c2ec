package report

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// Resume takes over the samples of the run that was saved in dir.
func (r *Run) Resume(dir string) error {
	was, err := readFile(filepath.Join(dir, samplesFile))
	if err != nil {
		return err
	}
	if was.Rounds != r.Rounds || was.Span != r.Span || was.Older != r.Older {
		return fmt.Errorf("the run in %s had ROUNDS=%d SPAN=%d OLD=%s: continue it with the same", dir, was.Rounds, was.Span, was.Older)
	}

	r.Samples, r.Done, r.Resumed = was.Samples, was.Done, was.Resumed+1
	r.Standard = r.Standard && was.Standard && r.Build == was.Build && r.Machine == was.Machine
	return nil
}

// Pending returns the rows that are not done.
func (r *Run) Pending(rows []Row) []Row {
	return Keep(rows, func(row Row) bool { return !slices.Contains(r.Done, row.ID) })
}

// Complete reports whether the run has all that the manual shows, measured as the manual says.
func (r *Run) Complete() bool {
	return r.Standard && !slices.ContainsFunc(r.Pending(Rows(r.Span)), func(row Row) bool { return !row.Extra })
}

// Lacks reports whether a side has yet to give a row's sample of a round, counted from 0.
func (r *Run) Lacks(row Row, side string, v Variant, round int) bool {
	if row.Rounds > 0 && round >= row.Rounds || side == Flushed && round >= FewRounds {
		return false
	}
	return strings.Contains(row.Sides, side) && len(r.Samples[row.ID][v.Of(side)]) <= round
}
