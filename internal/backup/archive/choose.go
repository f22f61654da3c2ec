package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/internal/backup/format"
)

// Selector selects a restore point. Its fields come from the flags of lockstep restore.
type Selector struct {
	Topic         string    // empty: all
	At            time.Time // zero: the newest point
	Cluster       string    // a folder or cluster id
	DefaultFolder string    // applies if Cluster is empty; see Listing.GenerationsOf
	Branch        string
	// Incomplete takes the newest point even if some topics are not fully stored in it.
	Incomplete bool
	AcceptGaps bool
	// InUse makes the default of At the last point before that topic lost records.
	InUse InUse
	// Repeated means that At does not come from the operator, but from a restore that was not finished.
	Repeated bool
}

// Choice is the restore point that Choose has selected.
type Choice struct {
	Chain   []Point // the objects to read, ending with the chosen point
	State   *format.State
	TopicID uint64 // the id of Selector.Topic
	Gaps    []Gap  // the unreadable objects to skip; see Generation.ChainWith
	// Warnings describe data that is lost with unreadable objects (gaps), and newer points that were skipped.
	Warnings []string

	generations []*Generation // the candidates from which the point was chosen
	listing     *Listing
}

const damageAdvice = "--accept-gaps restores what is left and names what is not; lockstep backup verify says which points are intact, and --at or --branch takes one"

// Choose finds the point to restore. If it skips newer points or finds lost data, it always returns a warning or an error.
func (a *Archive) Choose(ctx context.Context, w Selector) (*Choice, error) {
	l, err := a.List(ctx, "")
	if err != nil {
		return nil, err
	}
	generations, err := l.GenerationsOf(w.Cluster, w.DefaultFolder)
	if err != nil {
		return nil, a.explainEmpty(ctx, err)
	}
	c, err := a.chooseAmong(ctx, generations, w)
	if all := l.ClusterFolders(); err != nil && len(all) > 1 {
		return nil, fmt.Errorf("in the backup of %s, %w; --cluster chooses among %s", generations[0].ClusterFolder, err, strings.Join(all, ", "))
	} else if err != nil {
		return nil, err
	}
	c.listing = l
	c.warnOfNewerPoints(l, w)
	return c, nil
}

func (a *Archive) chooseAmong(ctx context.Context, generations []*Generation, w Selector) (c *Choice, err error) {
	if w.Branch != "" {
		if generations, err = onBranch(generations, w.Branch); err != nil {
			return nil, err
		}
	}
	c = &Choice{generations: generations}
	if warning, err := a.checkSingleHistory(ctx, generations, w.At); err != nil {
		return nil, err
	} else if warning != "" {
		c.Warnings = append(c.Warnings, warning)
	}
	if w.Topic != "" {
		return c, a.chooseForTopic(ctx, c, generations, w)
	}
	return c, a.chooseForAll(ctx, c, generations, w)
}

// chooseForTopic selects the last point from which a topic can be restored.
func (a *Archive) chooseForTopic(ctx context.Context, c *Choice, generations []*Generation, w Selector) error {
	h, err := a.History(ctx, generations, w.Topic, w.At, w.AcceptGaps)
	if err != nil {
		return err
	}
	if w.InUse.Topic != 0 && w.At.IsZero() && generations[0].ClusterFolder == w.DefaultFolder {
		return a.chooseBeforeLoss(ctx, c, h, w)
	}
	incarnations := slices.DeleteFunc(slices.Clone(h.Incarnations), func(l *Incarnation) bool { return l.Points == 0 })
	switch {
	case len(incarnations) == 0 && h.damage != nil:
		return fmt.Errorf("%w; %s", h.damage, damageAdvice)
	case len(incarnations) == 0 && len(h.Incarnations) > 0:
		return fmt.Errorf("no point%s has all partitions of topic %q: lockstep backup list --topic shows its points",
			describeTimeLimit(w.At), w.Topic)
	case len(incarnations) == 0 && h.wasExcluded:
		return fmt.Errorf("no point%s has topic %q, because backup.exclude has left it out", describeTimeLimit(w.At), w.Topic)
	case len(incarnations) == 0:
		return fmt.Errorf("no point%s has a topic %q; %s", describeTimeLimit(w.At), w.Topic, describeExtent(generations))
	case len(h.Incarnations) > 1 && w.At.IsZero(): // the newest may be an empty topic that a client recreated, so do not guess
		var all []string
		for _, l := range incarnations {
			all = append(all, fmt.Sprintf("--at %s for the one since %s", FormatTime(l.Last), FormatTime(l.First)))
		}
		return fmt.Errorf("%d topics have had the name %q: pass %s", len(h.Incarnations), w.Topic, strings.Join(all, ", or "))
	}
	l := incarnations[len(incarnations)-1]
	if h.damagedAt.After(l.Last) {
		return fmt.Errorf("%w; pass --at %s for the last point before it, or --accept-gaps for what is left of later ones", h.damage, FormatTime(l.Last))
	}
	if newest := h.Incarnations[len(h.Incarnations)-1]; newest.lastSeenAt.After(l.Last) {
		c.Warnings = append(c.Warnings, fmt.Sprintf("newer points, up to %s, are skipped, because they are missing "+
			"part of topic %s", FormatTime(newest.lastSeenAt), w.Topic))
	}
	if h.wasExcluded {
		c.Warnings = append(c.Warnings, fmt.Sprintf("backup.exclude has left out topic %s at times, so check the time of the point", w.Topic))
	}
	c.TopicID = l.Topic
	return a.setPoint(ctx, c, l.lastPoint, w, h.usedHeaderCopy)
}

func (a *Archive) chooseBeforeLoss(ctx context.Context, c *Choice, h *History, w Selector) error {
	point, topic, err := h.beforeLoss(w.Topic, w.InUse)
	if err != nil {
		return err
	}
	if h.damage != nil {
		c.Warnings = append(c.Warnings, fmt.Sprintf("later points may have more of the topic, but cannot be read: %v", h.damage))
	}
	c.TopicID = topic
	return a.setPoint(ctx, c, point, w, h.usedHeaderCopy)
}

// chooseForAll selects the newest complete point. With w.Incomplete, it selects a later incomplete point if that has newer data.
func (a *Archive) chooseForAll(ctx context.Context, c *Choice, generations []*Generation, w Selector) error {
	t, found := latest(generations, w.At, true)
	newer, _ := latest(generations, w.At, false)
	if newer.generation != nil && (!found || newer.TimeMs > t.TimeMs) {
		state, _ := a.stateAt(ctx, newer) // if unreadable, assume that it has newer data
		switch {
		case found && state != nil && a.sameContents(ctx, t, state): // a full copy of an idle cluster is in progress
		case w.Incomplete:
			t = newer
			found = true
		case found:
			c.Warnings = append(c.Warnings, fmt.Sprintf("newer points, up to %s, are skipped, because they are missing %s: "+
				"--incomplete takes the newest without those topics", FormatTime(newer.Time()), describeIncomplete(state)))
		}
	}
	if !found {
		return fmt.Errorf("there is no complete point%s; %s", describeTimeLimit(w.At), describeExtent(generations))
	}
	return a.setPoint(ctx, c, t, w, true)
}

// sameContents reports whether a later state differs from the state at t only in the progress of the upload.
func (a *Archive) sameContents(ctx context.Context, t tip, later *format.State) bool {
	was, err := a.stateAt(ctx, t)
	if err != nil || !maps.EqualFunc(was.Partitions, later.Partitions, func(a, b format.Partition) bool { return a.End == b.End }) {
		return false
	}
	was.Partitions = later.Partitions
	was.UncommittedTxns = later.UncommittedTxns
	changes := later.ChangesSince(was)
	return changes.IsEmpty()
}

func describeIncomplete(s *format.State) string {
	if s == nil {
		return "some topics"
	}
	var names []string
	for _, id := range slices.Sorted(maps.Keys(s.Topics)) {
		if !s.FullyStored(id) {
			names = append(names, s.Topics[id].Name)
		}
	}
	return "some of " + joinFirst(names, ", ")
}

// setPoint fills in c for point t. It searches for gaps if mayHaveGaps is set, or if the operator accepts gaps.
func (a *Archive) setPoint(ctx context.Context, c *Choice, t tip, w Selector, mayHaveGaps bool) (err error) {
	s := &gapFinder{a: a, topic: c.TopicID, readBatches: w.AcceptGaps}
	if mayHaveGaps || w.AcceptGaps {
		if err := s.run(ctx, t); IsPermanent(err) {
			return fmt.Errorf("%w; lockstep backup verify says which points are intact, and --at or --branch takes one", err)
		} else if err != nil {
			return err
		}
	}
	if c.Chain, err = t.generation.ChainWith(t.Point, s.headerGaps()); err != nil {
		return err
	}
	if c.State, err = a.State(ctx, c.Chain); err != nil {
		return err
	}
	var losses []string
	c.Gaps = s.relevantGaps(c.State)
	for _, g := range c.Gaps {
		if g.LosesData() {
			losses = append(losses, g.String())
		}
	}
	switch {
	case len(losses) > 0 && len(c.State.Topics) == 0:
		return fmt.Errorf("%s, and the readable objects contain no topic", joinFirst(losses, "; "))
	case len(losses) > 0 && !w.AcceptGaps:
		return &GapError{joinFirst(losses, "; ")}
	}
	c.Warnings = append(c.Warnings, losses...)
	c.Chain, err = t.generation.ChainWith(t.Point, c.Gaps)
	return err
}

// GapError is returned for a point with gaps that the operator has not accepted.
type GapError struct{ gaps string }

func (e *GapError) Error() string { return e.gaps + "; " + damageAdvice }

// Is makes IsPermanent return true for a GapError.
func (e *GapError) Is(target error) bool { return errors.Is(target, format.ErrDamaged) }

// warnOfNewerPoints adds a warning about newer points that the operator's flags have excluded.
func (c *Choice) warnOfNewerPoints(l *Listing, w Selector) {
	chosen := c.Chain[len(c.Chain)-1]
	for _, folder := range l.ClusterFolders() {
		generations, _ := l.GenerationsOf(folder, "") // cannot fail: the folder is from this listing
		switch t, _ := latest(generations, time.Time{}, false); {
		case t.TimeMs <= chosen.TimeMs || format.ClusterID(folder) != format.ClusterID(chosen.Generation.ClusterFolder):
		case folder != chosen.Generation.ClusterFolder:
			c.Warnings = append(c.Warnings, fmt.Sprintf("the backup of %s has newer points, up to %s: --cluster takes it",
				folder, FormatTime(t.Time())))
		case w.Repeated:
		case w.Branch != "" || !w.At.IsZero() && t.Time().After(w.At):
			c.Warnings = append(c.Warnings, fmt.Sprintf("newer points, up to %s, are skipped, as you asked", FormatTime(t.Time())))
		}
	}
}

func describeTimeLimit(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return " up to " + FormatTime(at)
}

func describeExtent(generations []*Generation) string {
	for _, g := range generations {
		if first, ok := g.FirstComplete(); ok {
			return "the backup goes back to " + FormatTime(first.Time())
		}
	}
	return "the first full copy is not finished, and restore --all --incomplete takes the topics that it has"
}
