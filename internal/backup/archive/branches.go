package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"lockstep/internal/backup/format"
)

// A branch is a chain of points, each the child of the one before; its last point is its tip. Two uploaders of one cluster
// leave branches of the same history, so the newest tip is the one to restore. But a clone of the cluster may have written a
// different history to the folder before it detected that it is a clone. This file detects that.
//
//   - Whole, of a partition: all its records up to the log end are stored.
//   - Complete, of a point: all its partitions are Whole.
//   - Full, of a point: its header is a snapshot of the metadata, not a delta. That says nothing about records.

const (
	// stateReadTime is how long reading the cluster's state may take. Points closer than this may have their log ends in either
	// order.
	stateReadTime = 10 * time.Second
	// maxUploaderOverlap is longer than two nodes of one cluster ever upload complete points concurrently.
	maxUploaderOverlap = 10 * time.Minute
)

// tip is a point with its generation.
type tip struct {
	of *Generation
	Point
}

// Branch names the branch of a point for --branch.
func Branch(p format.Name) string { return fmt.Sprintf("%012x", p.ID) }

// onBranch returns the generation with the point that --branch names, without the points of its other branches.
func onBranch(generations []*Generation, branch string) ([]*Generation, error) {
	id, err := strconv.ParseUint(branch, 16, 64)
	for _, g := range generations {
		i := slices.IndexFunc(g.Points, func(p Point) bool { return p.ID == id })
		if err != nil || i < 0 {
			continue
		}
		chain, _ := g.chain(g.Points[i], func(string) bool { return true }) // every gap is accepted
		line, other, only := make(map[int64]uint64), make(map[uint64]bool), &Generation{Generation: g.Generation}
		for _, p := range chain {
			line[p.Number] = p.ID
		}
		for _, p := range g.Points {
			if own, known := line[p.Number]; other[p.Parent] || known && own != p.ID {
				other[p.ID] = true
			} else {
				only.Points = append(only.Points, p)
			}
		}
		return []*Generation{only}, nil
	}
	return nil, fmt.Errorf("the backup of %s has no branch %.100q: lockstep backup list shows them", generations[0].Cluster, branch)
}

func tipsOf(generations []*Generation, at time.Time, complete bool) (tips []tip) {
	for _, g := range generations {
		for _, p := range slices.Backward(g.Tips(at, complete)) {
			tips = append(tips, tip{g, p})
		}
	}
	return tips
}

// latest returns the newest tip. On a tie a complete one wins: during a full backup, two generations get points of the same time.
func latest(generations []*Generation, at time.Time, complete bool) (last tip, found bool) {
	for _, t := range tipsOf(generations, at, complete) {
		if !found || t.TimeMs > last.TimeMs || t.TimeMs == last.TimeMs && t.Complete {
			last, found = t, true
		}
	}
	return last, found
}

// DivergedError is returned if a folder has two conflicting histories, so that the operator must choose one.
type DivergedError struct {
	Why         string
	Last, Other format.Name
}

func (e *DivergedError) Error() string {
	return fmt.Sprintf("the backup of %s has two histories, because %s: pass --branch %s for the one that ends at %s (generation %d), "+
		"--branch %s for the one that ends at %s (generation %d), or --at for a time before they diverged", e.Last.Generation.Cluster, e.Why,
		Branch(e.Last), FormatTime(e.Last.Time()), e.Last.Generation.Number, Branch(e.Other), FormatTime(e.Other.Time()), e.Other.Generation.Number)
}

// checkSingleHistory returns a DivergedError unless the newest point is consistent with the tips of all other branches. note
// warns if that point follows a lockstep recover, which may have been a drill on a clone.
func (a *Archive) checkSingleHistory(ctx context.Context, generations []*Generation, at time.Time) (note string, err error) {
	type known struct {
		tip
		state *format.State
	}
	tips := tipsOf(generations, at, false)
	if len(tips) < 2 {
		return "", nil
	}
	slices.SortStableFunc(tips, func(a, b tip) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	var last known
	for _, t := range slices.Backward(tips) {
		state, err := a.stateAt(ctx, t)
		switch {
		case IsPermanent(err): // the restore reports the damage if it needs this point
			continue
		case err != nil:
			return "", err
		case last.state == nil:
			last = known{t, state}
			continue
		}
		if why := diverges(last.tip, t, last.state, state); why != "" {
			return "", &DivergedError{why, last.Name, t.Name}
		}
		if state.Cluster.Recovery < last.state.Cluster.Recovery && note == "" {
			note = fmt.Sprintf("this point follows a lockstep recover: if that was a drill on a copy, pass --branch %s for the point of %s", Branch(t.Name), FormatTime(t.Time()))
		}
	}
	return note, nil
}

func (a *Archive) stateAt(ctx context.Context, t tip) (*format.State, error) {
	chain, _ := t.of.chain(t.Point, func(string) bool { return true }) // every gap is accepted
	if chain = chain[lastFull(chain):]; !chain[0].Full() || t.Number-chain[0].Number != int64(len(chain)-1) {
		_, err := t.of.Chain(t.Point)
		return nil, err
	}
	return a.State(ctx, chain)
}

// diverges returns why the later point (state now) cannot descend from the earlier one (state was), or "" if it can.
func diverges(later, earlier tip, now, was *format.State) string {
	const recovered = "a copy of the cluster was recovered while the cluster kept running"
	switch goesOn, _ := earlier.of.Newest(time.Time{}, false); {
	case now.Cluster.Recovery < was.Cluster.Recovery, now.Cluster.Recovery > was.Cluster.Recovery && goesOn.TimeMs > later.of.BeganMs:
		return recovered
	case now.Cluster.Recovery > was.Cluster.Recovery:
		return ""
	case interleaved(later, earlier):
		return "two clusters have written it at the same time"
	}
	apart := later.Time().Sub(earlier.Time()) > stateReadTime
	for id, t := range was.Topics {
		if other, known := now.Topics[id]; known && other.Name != t.Name {
			return "they have other topics"
		}
	}
	for at, old := range was.Partitions {
		switch part := now.Partitions[at]; {
		case part.Hashed && old.Hashed && part.Stored == old.Stored && part.Hash != old.Hash:
			return "they have different records in topic " + was.Topics[at.Topic].Name
		case apart && part.Whole && part.End < old.Stored:
			return "the one that ends earlier has more records in topic " + was.Topics[at.Topic].Name
		}
	}
	if apart && now.Cluster.Version < was.Cluster.Version {
		return "the one that ends earlier has later changes of topics"
	}
	return ""
}

// interleaved reports whether two branches alternate in complete points beyond maxUploaderOverlap, as two clusters would.
func interleaved(a, b tip) bool {
	var chains [2][]Point
	for i, t := range []tip{a, b} {
		chains[i], _ = t.of.chain(t.Point, func(string) bool { return true }) // every gap is accepted
	}
	for len(chains[0]) > 0 && len(chains[1]) > 0 && chains[0][0].ID == chains[1][0].ID {
		chains[0], chains[1] = chains[0][1:], chains[1][1:]
	}
	type mark struct {
		ms   int64
		side int
	}
	var marks []mark
	for side, chain := range chains {
		for _, p := range chain {
			if p.Complete {
				marks = append(marks, mark{p.TimeMs, side})
			}
		}
	}
	slices.SortStableFunc(marks, func(x, y mark) int { return cmp.Compare(x.ms, y.ms) })
	// Ignore the first and last alternations, which a node causes by going down and coming back.
	turns := slices.CompactFunc(marks, func(x, y mark) bool { return x.side == y.side })
	return len(turns) > 4 && turns[len(turns)-2].ms-turns[2].ms > maxUploaderOverlap.Milliseconds()
}
