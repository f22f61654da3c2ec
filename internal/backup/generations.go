package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// probeTimeout bounds the check whether the store has an object.
const probeTimeout = 30 * time.Second

// generation is the upload state of a generation: a full copy and the points that follow it.
type generation struct {
	position
	firstPoint          format.Name // its Number is 0 before the first object
	lastComplete        format.Name // the last point that has every partition up to its log end offset
	firstCompleteNumber int64       // the number of its first complete point, 0 if there is none
	// recentPositions are the earlier positions, to resume from if an upload in progress fails.
	recentPositions []position

	backlogEnds map[format.TP]int64 // log end offsets when this node began the full copy; reads below them are throttled
	trend       copyTrend
	purges      purges
	mismatches  map[format.TP]hashMismatch // partitions whose batches did not match the committed hash
	// failedTopics are the topics with a partition whose read failed during the last point.
	failedTopics map[uint64]bool
}

// position is the upload state as of one object of a generation.
type position struct {
	last            format.Name // its Number is 0 before the first object
	progress        progress
	headerCopy      *format.HeaderCopy // the next object repeats this header, in case this object is lost
	unchangedPoints int64              // how many consecutive points, up to this one, had no changes
}

// chooseGenerations decides which generations get the next point. It begins a new generation if the operator has asked for one (full),
// if there is none, if the newest is damaged, or if the newest is older than backup.keep and has changed since its first complete point.
func (u *Uploader) chooseGenerations(s *session, c *clusterState, full bool) {
	notes, _ := u.notes.read()
	s.activeGenerations = slices.DeleteFunc(s.activeGenerations, func(g *generation) bool {
		return g.firstCompleteNumber == 0 && (full || notes.isDamaged(g.last.Generation.ID))
	})
	if n := len(s.activeGenerations); n > 0 {
		g := s.activeGenerations[n-1]
		old := c.readAt.Sub(time.UnixMilli(g.last.Generation.BeganMs)).Abs() > u.cfg.Keep
		if g.firstCompleteNumber == 0 || !full && !notes.isDamaged(g.last.Generation.ID) && !(old && g.last.Number-g.unchangedPoints > g.firstCompleteNumber) {
			return
		}
	}
	for _, d := range notes.Damage { // never reuse the number of a generation that the store has lost
		s.highestNumber = max(s.highestNumber, d.GenerationNumber)
	}
	s.highestNumber++
	g := &format.Generation{ClusterFolder: s.folder, Number: s.highestNumber, BeganMs: c.readAt.UnixMilli(), ID: format.NewID()}
	s.activeGenerations = append(s.activeGenerations, &generation{last: format.Name{Generation: g}, progress: progress{state: new(format.State)},
		mismatches: map[format.TP]hashMismatch{}})
	u.log.Info("the backup begins a full copy", "generation", g.String())
}

// recordDamage records that part of a generation cannot be read. It does nothing if err is nil. It is safe for concurrent use.
func (u *Uploader) recordDamage(g *format.Generation, at time.Time, err error) {
	if err == nil {
		return
	}
	d := damage{GenerationID: g.ID, GenerationNumber: g.Number, AtMs: at.UnixMilli(), Reason: fmt.Sprintf("%.600s", err)}
	if of, ok := errors.AsType[*archive.ObjectError](err); ok {
		d.Object = of.Name
	}
	u.notes.edit(g.ClusterFolder, func(n *notes) {
		if n.addDamage(d) {
			u.log.Warn("a generation of the backup is damaged", "generation", g.String(), "error", err)
		}
	})
}

// checkExists returns an error unless the store has all the named objects. It is safe for concurrent use.
func (u *Uploader) checkExists(ctx context.Context, names ...string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for _, name := range slices.Compact(names) {
		if _, err := u.archive.Store.Get(ctx, name, 0, 1); err != nil {
			return &archive.ObjectError{Name: name, Err: err}
		}
	}
	return nil
}

// hasLostObjects reports whether an undamaged generation has lost its first object, which a lifecycle rule would delete first. If
// checkLast is set, it checks the last object too. It also returns true if the directory may have been unmounted.
func (u *Uploader) hasLostObjects(ctx context.Context, s *session, checkLast bool) (bool, error) {
	if err := u.checkMounted(ctx, s); isEmptied(err) {
		return true, nil
	} else if err != nil {
		return false, err
	}

	notes, _ := u.notes.read()
	for _, g := range s.activeGenerations {
		if g.last.Number == 0 || notes.isDamaged(g.last.Generation.ID) {
			continue
		}
		names := []string{g.firstPoint.String()}
		if checkLast {
			names = append(names, g.last.String())
		}
		if err := u.checkExists(ctx, names...); archive.IsPermanent(err) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}

// longestKeep returns the longest backup.keep of all nodes, so that a wrong setting on one node deletes nothing.
func (u *Uploader) longestKeep() time.Duration {
	keep := u.cfg.Keep
	for _, r := range u.cfg.Reports() {
		keep = max(keep, time.Duration(r.KeepMs)*time.Millisecond)
	}
	return keep
}
