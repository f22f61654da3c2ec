package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/store"
)

// emptiedError is returned for a directory that has lost the whole backup. That is how a network share looks when it is
// not mounted, so a new copy would fill the machine's own disk, and be lost with it.
type emptiedError struct{ folder string }

func (e *emptiedError) Error() string {
	return fmt.Sprintf("the directory backup.to no longer has the points of %s: mount it again, or run lockstep backup now --full if it was emptied", e.folder)
}

func isEmptied(err error) bool {
	_, is := errors.AsType[*emptiedError](err)
	return is
}

// checkDirectory returns an emptiedError if the backup vanished before or during the scan. With full, the operator accepts a
// directory that was empty before.
func (s *storeScan) checkDirectory(ctx context.Context, full bool) error {
	if !s.u.cfg.Directory {
		return nil
	}
	if !full && s.emptied() {
		return &emptiedError{s.folder}
	}
	if len(s.own) == 0 {
		return nil
	}

	points := s.own[len(s.own)-1].Points
	s.lastListed = points[len(points)-1].String()
	return s.u.checkMounted(ctx, &s.session)
}

// emptied reports whether the backup has vanished, except for what one round wrote before it noticed.
func (s *storeScan) emptied() bool {
	for _, g := range s.own {
		last := g.Points[len(g.Points)-1]
		if slices.ContainsFunc(g.Points, func(p archive.Point) bool { return !p.Missing && (p.Number == 1 || p.TimeMs != last.TimeMs) }) {
			return false
		}
	}
	return len(s.ends()) > 0
}

// checkMounted returns an emptiedError if a directory has lost the newest object of its listing. The next listing tells whether
// all the others are gone too.
//
// A share can go at any moment, and whoever reads it then reports damage. So this check also holds for damaged generations.
func (u *Uploader) checkMounted(ctx context.Context, s *session) error {
	if s.lastListed == "" {
		return nil
	}

	err := u.has(ctx, s.lastListed)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return &emptiedError{s.folder}
	case errors.Is(err, store.ErrUnreadable): // damaged, but there
		return nil
	}
	return err
}

// putFirst stores the first object of a full copy. It leaves none on an empty mount point, which would then pass for the store.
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
