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

// generation is the upload state of a generation: a full backup and its increments, the points.
type generation struct {
	position
	first         format.Name // its Number is 0 before the first object
	lastComplete  format.Name // the last point that has every partition up to its log end offset
	firstComplete int64       // the number of its first complete point, 0 if there is none
	// recent are the earlier positions, to resume from if an upload in progress fails.
	recent []position

	backlog    map[format.TP]int64 // log end offsets when this node began the full copy; reads below them are throttled
	trend      copyTrend
	purges     purges
	mismatches map[format.TP]hashMismatch // partitions whose batches did not match the committed hash
	// unreadTopics are the topics with a partition whose read failed during the last point.
	unreadTopics map[uint64]bool
}

// position is the upload state as of one object of a generation.
type position struct {
	last       format.Name // its Number is 0 before the first object
	progress   progress
	headerCopy *format.HeaderCopy // the next object repeats this header, in case this object is lost
	unchanged  int64              // consecutive points without changes, up to this one
}

// chooseGenerations decides which generations get the next point. It begins a new generation if full is set or there is none, if
// the newest is damaged, or if the newest is older than backup.keep and has changed since its first complete point.
func (u *Uploader) chooseGenerations(s *session, c *clusterState, full bool) {
	notes, _ := u.notes.read()
	s.writing = slices.DeleteFunc(s.writing, func(g *generation) bool { return g.firstComplete == 0 && (full || notes.damaged(g.last.Generation.ID)) })
	if n := len(s.writing); n > 0 {
		g := s.writing[n-1]
		old := c.at.Sub(time.UnixMilli(g.last.Generation.BeganMs)).Abs() > u.cfg.Keep
		if g.firstComplete == 0 || !full && !notes.damaged(g.last.Generation.ID) && !(old && g.last.Number-g.unchanged > g.firstComplete) {
			return
		}
	}
	for _, d := range notes.Damage { // never reuse the number of a generation that the store has lost
		s.newest = max(s.newest, d.Number)
	}
	s.newest++
	g := &format.Generation{Cluster: s.folder, Number: s.newest, BeganMs: c.at.UnixMilli(), ID: format.NewID()}
	s.writing = append(s.writing, &generation{position: position{last: format.Name{Generation: g}, progress: progress{state: new(format.State)}},
		mismatches: map[format.TP]hashMismatch{}})
	u.log.Info("the backup begins a full copy", "generation", g.String())
}

// recordDamage records that part of a generation cannot be read. It does nothing if err is nil. It is safe for concurrent use.
func (u *Uploader) recordDamage(g *format.Generation, at time.Time, err error) {
	if err == nil {
		return
	}
	d := damage{Generation: g.ID, Number: g.Number, AtMs: at.UnixMilli(), Why: fmt.Sprintf("%.600s", err)}
	if of, ok := errors.AsType[*archive.ObjectError](err); ok {
		d.Object = of.Name
	}
	u.notes.edit(g.Cluster, func(n *notes) {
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

// lostObjects reports whether an undamaged generation has lost its first object, which a lifecycle rule would delete first. If
// checkLast is set, it checks the last object too. It also returns true if the directory may have been unmounted.
func (u *Uploader) lostObjects(ctx context.Context, s *session, checkLast bool) (bool, error) {
	if err := u.checkMounted(ctx, s); isEmptied(err) {
		return true, nil
	} else if err != nil {
		return false, err
	}

	notes, _ := u.notes.read()
	for _, g := range s.writing {
		if g.last.Number == 0 || notes.damaged(g.last.Generation.ID) {
			continue
		}
		names := []string{g.first.String()}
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
