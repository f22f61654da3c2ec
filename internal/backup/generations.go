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
	first    format.Name // its Number is 0 before the first object
	end      format.Name // the last complete point: one with every partition up to its log end
	complete int64       // the number of its first complete point, 0 if there is none
	// recent are the earlier positions, to resume from if an upload in progress fails.
	recent []position

	backlog map[format.Place]int64 // log end offsets when this node began the full copy; reads below them have a rate
	trend   copyTrend
	purges  purges
	wrong   map[format.Place]wrongLog // partitions whose batches did not match the committed hash
	// unreadTopics are the topics with a partition whose read failed during the last point.
	unreadTopics map[uint64]bool
}

// position is a generation's last object.
type position struct {
	last     format.Name // its Number is 0 before the first object
	progress progress
	copy     *format.Copy // its header, which the next object repeats in case this one is lost
	quiet    int64        // consecutive points without changes, up to this one
}

// choose decides which generations get the next point. It begins a new one if full is set, or if the newest is
// missing, damaged, or older than backup.keep and changed since its first complete point.
func (u *Uploader) choose(s *session, c *clusterState, full bool) {
	notes, _ := u.book.read()
	s.writing = slices.DeleteFunc(s.writing, func(g *generation) bool { return g.complete == 0 && (full || notes.damaged(g.last.Generation.ID)) })
	if n := len(s.writing); n > 0 {
		g := s.writing[n-1]
		old := c.at.Sub(time.UnixMilli(g.last.Generation.BeganMs)).Abs() > u.cfg.Keep
		if g.complete == 0 || !full && !notes.damaged(g.last.Generation.ID) && !(old && g.last.Number-g.quiet > g.complete) {
			return
		}
	}
	for _, d := range notes.Damage { // never reuse the number of a generation that the store has lost
		s.newest = max(s.newest, d.Number)
	}
	s.newest++
	g := &format.Generation{Cluster: s.folder, Number: s.newest, BeganMs: c.at.UnixMilli(), ID: format.NewID()}
	s.writing = append(s.writing, &generation{position: position{last: format.Name{Generation: g}, progress: progress{state: new(format.State)}}, wrong: map[format.Place]wrongLog{}})
	u.log.Info("the backup begins a full copy", "generation", g.String())
}

// noteDamage reports a generation of which something cannot be read, if err is not nil. Any goroutine may call it.
func (u *Uploader) noteDamage(g *format.Generation, at time.Time, err error) {
	if err == nil {
		return
	}
	d := damage{Generation: g.ID, Number: g.Number, AtMs: at.UnixMilli(), Why: fmt.Sprintf("%.600s", err)}
	if of, ok := errors.AsType[*archive.ObjectError](err); ok {
		d.Object = of.Name
	}
	u.book.edit(g.Cluster, func(n *notes) {
		if n.addDamage(d) {
			u.log.Warn("a generation of the backup is damaged", "generation", g.String(), "error", err)
		}
	})
}

// has returns an error unless the store has all these objects. Any goroutine may call it.
func (u *Uploader) has(ctx context.Context, names ...string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for _, name := range slices.Compact(names) {
		if _, err := u.archive.Store.Get(ctx, name, 0, 1); err != nil {
			return &archive.ObjectError{Name: name, Err: err}
		}
	}
	return nil
}

// lacks reports whether an undamaged generation has lost its first object, which a lifecycle rule would delete first. With last
// it checks the last object too. It also reports a directory that may have been unmounted.
func (u *Uploader) lacks(ctx context.Context, s *session, last bool) (bool, error) {
	if err := u.checkMounted(ctx, s); isEmptied(err) {
		return true, nil
	} else if err != nil {
		return false, err
	}

	notes, _ := u.book.read()
	for _, g := range s.writing {
		if g.last.Number == 0 || notes.damaged(g.last.Generation.ID) {
			continue
		}
		names := []string{g.first.String()}
		if last {
			names = append(names, g.last.String())
		}
		if err := u.has(ctx, names...); archive.IsPermanent(err) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}

// longestKeep is the longest backup.keep of all nodes, so that a wrong setting on one deletes nothing.
func (u *Uploader) longestKeep() time.Duration {
	keep := u.cfg.Keep
	for _, r := range u.cfg.Reports() {
		keep = max(keep, time.Duration(r.KeepMs)*time.Millisecond)
	}
	return keep
}
