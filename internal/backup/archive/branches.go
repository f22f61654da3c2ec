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

// A branch is a chain of points in which each is the child of the one before. Its last point is its tip. Two uploaders of one cluster
// create branches of the same history, so the newest tip is the one to restore. But a clone of the cluster may have written a
// different history to the folder before it noticed that it is a clone. This file detects such a conflict. It uses these terms:
//
//   - A partition is FullyStored if all its records up to the log end offset are stored.
//   - A point is Complete if all its partitions are FullyStored.
//   - A point is a snapshot if its header has all metadata instead of a delta. This says nothing about its records.

const (
	// stateReadTime is how long an uploader may take to read the cluster's state. If two points are closer in time than this, the
	// later one may have the lower log end offsets.
	stateReadTime = 10 * time.Second
	// maxUploaderOverlap is an upper bound for how long two nodes of one cluster upload complete points concurrently.
	maxUploaderOverlap = 10 * time.Minute
)

// tip is a point with its generation.
type tip struct {
	generation *Generation
	Point
}

// unseenChain returns the points that lead to t, from the snapshot before the first one that is recent and not seen yet.
func (t tip) unseenChain(sinceMs int64, seen map[uint64]bool) []Point {
	chain, _ := t.generation.chain(t.Point, func(string) bool { return true }) // every gap is accepted
	firstUnseen := slices.IndexFunc(chain, func(p Point) bool { return p.TimeMs >= sinceMs && !seen[p.ID] })
	if firstUnseen < 0 {
		return nil
	}
	return chain[lastSnapshot(chain[:firstUnseen+1]):]
}

// Branch returns the value of --branch that selects a point's branch.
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
		idByNumber := make(map[int64]uint64)
		offBranch := make(map[uint64]bool)
		branchOnly := &Generation{Generation: g.Generation}
		for _, p := range chain {
			idByNumber[p.Number] = p.ID
		}
		for _, p := range g.Points {
			if branchID, known := idByNumber[p.Number]; offBranch[p.ParentID] || known && branchID != p.ID {
				offBranch[p.ID] = true
			} else {
				branchOnly.Points = append(branchOnly.Points, p)
			}
		}
		return []*Generation{branchOnly}, nil
	}
	return nil, fmt.Errorf("the backup of %s has no branch %.100q: lockstep backup list shows them", generations[0].ClusterFolder, branch)
}

func tipsOf(generations []*Generation, at time.Time, complete bool) (tips []tip) {
	for _, g := range generations {
		for _, p := range slices.Backward(g.Tips(at, complete)) {
			tips = append(tips, tip{g, p})
		}
	}
	return tips
}

// latest returns the newest tip. On a tie a complete one wins: during a full copy, two generations get points of the same time.
func latest(generations []*Generation, at time.Time, complete bool) (last tip, found bool) {
	for _, t := range tipsOf(generations, at, complete) {
		if !found || t.TimeMs > last.TimeMs || t.TimeMs == last.TimeMs && t.Complete {
			last = t
			found = true
		}
	}
	return last, found
}

// DivergedError is returned if a folder has two conflicting histories, so that the operator must choose one.
type DivergedError struct {
	Reason      string
	Last, Other format.Name
}

func (e *DivergedError) Error() string {
	return fmt.Sprintf("the backup of %s has two histories, because %s: pass --branch %s for the one that ends at %s (generation %d), "+
		"--branch %s for the one that ends at %s (generation %d), or --at for a time before they diverged", e.Last.Generation.ClusterFolder, e.Reason,
		Branch(e.Last), FormatTime(e.Last.Time()), e.Last.Generation.Number, Branch(e.Other), FormatTime(e.Other.Time()), e.Other.Generation.Number)
}

// checkSingleHistory returns a DivergedError unless the newest point is consistent with the tips of all other branches. It
// returns a warning if that point was written after lockstep recover, which may have been a test on a clone.
func (a *Archive) checkSingleHistory(ctx context.Context, generations []*Generation, at time.Time) (warning string, err error) {
	type tipState struct {
		tip
		state *format.State
	}
	tips := tipsOf(generations, at, false)
	if len(tips) < 2 {
		return "", nil
	}
	slices.SortStableFunc(tips, func(a, b tip) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	var last tipState
	for _, t := range slices.Backward(tips) {
		state, err := a.stateAt(ctx, t)
		switch {
		case IsPermanent(err): // the restore reports the damage if it needs this point
			continue
		case err != nil:
			return "", err
		case last.state == nil:
			last = tipState{t, state}
			continue
		}
		if why := whyDiverged(last.tip, t, last.state, state); why != "" {
			return "", &DivergedError{why, last.Name, t.Name}
		}
		if state.Cluster.RecoveryNumber < last.state.Cluster.RecoveryNumber && warning == "" {
			warning = fmt.Sprintf("this point follows a lockstep recover: if that was a drill on a copy, pass --branch %s for the point of %s",
				Branch(t.Name), FormatTime(t.Time()))
		}
	}
	return warning, nil
}

func (a *Archive) stateAt(ctx context.Context, t tip) (*format.State, error) {
	chain, _ := t.generation.chain(t.Point, func(string) bool { return true }) // every gap is accepted
	if chain = chain[lastSnapshot(chain):]; !chain[0].IsSnapshot() || t.Number-chain[0].Number != int64(len(chain)-1) {
		_, err := t.generation.Chain(t.Point)
		return nil, err
	}
	return a.State(ctx, chain)
}

// whyDiverged returns why the later point (with state now) cannot descend from the earlier one (with state was), or "" if it can.
func whyDiverged(later, earlier tip, now, was *format.State) string {
	const recovered = "a copy of the cluster was recovered while the cluster kept running"
	switch earlierEnd, _ := earlier.generation.Newest(time.Time{}, false); {
	case now.Cluster.RecoveryNumber < was.Cluster.RecoveryNumber,
		now.Cluster.RecoveryNumber > was.Cluster.RecoveryNumber && earlierEnd.TimeMs > later.generation.BeganMs:
		return recovered
	case now.Cluster.RecoveryNumber > was.Cluster.RecoveryNumber:
		return ""
	case interleaved(later, earlier):
		return "two clusters have written it at the same time"
	}
	farApart := later.Time().Sub(earlier.Time()) > stateReadTime
	for id, t := range was.Topics {
		if other, known := now.Topics[id]; known && other.Name != t.Name {
			return "they have different topics"
		}
	}
	for at, old := range was.Partitions {
		switch part := now.Partitions[at]; {
		case part.HasHash && old.HasHash && part.StoredEnd == old.StoredEnd && part.Hash != old.Hash:
			return "they have different records in topic " + was.Topics[at.Topic].Name
		case farApart && part.FullyStored && part.End < old.StoredEnd:
			return "the one that ends earlier has more records in topic " + was.Topics[at.Topic].Name
		}
	}
	if farApart && now.Cluster.CatalogVersion < was.Cluster.CatalogVersion {
		return "the one that ends earlier has newer topic metadata"
	}
	return ""
}

// interleaved reports whether two branches alternately got complete points for longer than maxUploaderOverlap, as two clusters would.
func interleaved(a, b tip) bool {
	var chains [2][]Point
	for i, t := range []tip{a, b} {
		chains[i], _ = t.generation.chain(t.Point, func(string) bool { return true }) // every gap is accepted
	}
	for len(chains[0]) > 0 && len(chains[1]) > 0 && chains[0][0].ID == chains[1][0].ID {
		chains[0] = chains[0][1:]
		chains[1] = chains[1][1:]
	}
	type completePoint struct {
		ms   int64
		side int
	}
	var points []completePoint
	for side, chain := range chains {
		for _, p := range chain {
			if p.Complete {
				points = append(points, completePoint{p.TimeMs, side})
			}
		}
	}
	slices.SortStableFunc(points, func(x, y completePoint) int { return cmp.Compare(x.ms, y.ms) })
	// Ignore the first and last alternations, which can be caused by a node that goes down and comes back.
	turns := slices.CompactFunc(points, func(x, y completePoint) bool { return x.side == y.side })
	return len(turns) > 4 && turns[len(turns)-2].ms-turns[2].ms > maxUploaderOverlap.Milliseconds()
}
