package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/store"
)

// emptiedError is returned for a directory that has lost the whole backup. An unmounted network share looks like that, and a new
// full copy would then fill the machine's own disk and be lost with the machine.
type emptiedError struct{ folder string }

func (e *emptiedError) Error() string {
	return fmt.Sprintf("the directory backup.to no longer has the points of %s: mount it again, or run lockstep backup now --full if it was emptied", e.folder)
}

func isEmptied(err error) bool {
	_, is := errors.AsType[*emptiedError](err)
	return is
}

// checkDirectory returns an emptiedError if the backup vanished before or during the scan. If full is set, the operator has
// accepted that the directory was already empty.
func (s *storeScan) checkDirectory(ctx context.Context, full bool) error {
	if !s.u.cfg.IsDirectory {
		return nil
	}
	if !full && s.wasEmptied() {
		return &emptiedError{s.folder}
	}
	if len(s.generations) == 0 {
		return nil
	}

	points := s.generations[len(s.generations)-1].Points
	s.lastListed = points[len(points)-1].String()
	return s.u.checkMounted(ctx, &s.session)
}

// wasEmptied reports whether the backup has vanished. It ignores the objects that one round wrote before the loss was noticed.
func (s *storeScan) wasEmptied() bool {
	for _, g := range s.generations {
		last := g.Points[len(g.Points)-1]
		if slices.ContainsFunc(g.Points, func(p archive.Point) bool { return !p.Missing && (p.Number == 1 || p.TimeMs != last.TimeMs) }) {
			return false
		}
	}
	return len(s.expectedObjects()) > 0
}

// checkMounted returns an emptiedError if a directory has lost the newest object of its listing. The next listing tells whether
// all the others are gone too.
//
// Reads from an unmounted share are recorded as damage, so this check must not skip damaged generations as hasLostObjects does.
func (u *Uploader) checkMounted(ctx context.Context, s *session) error {
	if s.lastListed == "" {
		return nil
	}

	err := u.checkExists(ctx, s.lastListed)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return &emptiedError{s.folder}
	case errors.Is(err, store.ErrUnreadable): // the object is damaged, but it exists
		return nil
	}
	return err
}

// putFirst stores a full copy's first object, but never leaves it on an empty mount point, which would then look like the store.
func (u *Uploader) putFirst(ctx context.Context, name string, object []byte) error {
	if err := u.checkMounted(ctx, u.session); err != nil {
		return err
	}
	if err := u.archive.Store.Put(ctx, name, object); err != nil {
		return err
	}

	err := u.checkMounted(ctx, u.session)
	if isEmptied(err) {
		return errors.Join(err, u.archive.Store.Delete(ctx, name))
	}
	return err
}
