package backup

import (
	"context"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
)

// networkShare is a directory that is unmounted just before one of its reads. Later writes go to the empty mount point.
type networkShare struct {
	*memoryStore
	readsLeft     atomic.Int64
	unmountAtCopy bool              // unmount just before the first object of a full copy instead
	remote        map[string][]byte // its contents when it was unmounted; nil while it is mounted
}

func (s *networkShare) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if s.readsLeft.Add(-1) == 0 {
		s.unmount()
	}
	return s.memoryStore.Get(ctx, name, offset, length)
}

func (s *networkShare) Put(ctx context.Context, object string, data []byte) error {
	if name, _ := format.ParseName(object); name.Number == 1 && s.unmountAtCopy {
		s.unmountAtCopy = false
		s.unmount()
	}
	return s.memoryStore.Put(ctx, object, data)
}

func (s *networkShare) unmount() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remote = maps.Clone(s.objects)
	clear(s.objects)
}

// onShare returns an uploader with a complete generation that has not been read back yet.
func onShare(w *world) (*networkShare, *Uploader) {
	m, _ := newMemoryStore()
	s := &networkShare{memoryStore: m}
	u := newUploader(&archive.Archive{Store: s, Keys: testKeys}, w)
	u.cfg.IsDirectory = true
	for range 3 {
		w.write(plain, nil)
		w.catchUp(u)
	}
	return s, u
}

// waitsForShare checks that the backup stops until the share is mounted again, and then continues.
func (w *world) waitsForShare(s *networkShare, u *Uploader) {
	w.t.Helper()
	for range 3 {
		w.write(plain, nil)
		if o := u.round(w.t.Context()); o.complete {
			w.t.Fatalf("%s is complete without the share", o.point)
		}
	}
	if r := u.Report(); !strings.Contains(r.Problem, "mount it again") || !r.Incomplete {
		w.t.Fatalf("without the share: %+v", r)
	}
	for object := range s.objects {
		if name, _ := format.ParseName(object); name.Number == 1 {
			w.t.Fatalf("a full copy began on the machine's own disk: %s", object)
		}
	}

	s.objects = s.remote
	w.catchUp(u)
	if err := w.check(u.archive, w.lastPoint(u.archive)); err != nil {
		w.t.Fatalf("with the share again: %v", err)
	}
}

// The reads are those of a listing, a point and a verification. Each could mistake a missing object for damage.
func TestShareUnmountedAtAnyRead(t *testing.T) {
	for read := int64(1); ; read++ {
		w := newWorld(t, 1)
		s, u := onShare(w)
		s.readsLeft.Store(read)
		w.write(plain, nil)
		w.maintain(u)
		if s.remote == nil {
			if read == 1 {
				t.Fatal("nothing was read")
			}
			return
		}

		t.Logf("unmounted before read %d", read)
		w.waitsForShare(s, u)
	}
}

// The verification has reported damage, but has not requested a listing yet. Points from two rounds would make the empty mount
// point look like the store.
func TestShareUnmountedDuringAPointAndAVerification(t *testing.T) {
	w := newWorld(t, 1)
	s, u := onShare(w)
	w.meanwhile = func() {
		w.meanwhile = nil
		s.unmount()
		u.recordDamage(u.outcome.Get().point.Generation, time.UnixMilli(w.nowMs), store.ErrNotFound)
	}
	w.waitsForShare(s, u)
}

func TestShareUnmountedWhileAFullCopyBegins(t *testing.T) {
	w := newWorld(t, 1)
	s, u := onShare(w)
	w.nowMs += 2 * testKeep.Milliseconds()
	w.meanwhile = func() {
		w.meanwhile = nil
		s.unmount()
	}
	w.waitsForShare(s, u)
}

func TestShareUnmountedAsTheFirstObjectIsWritten(t *testing.T) {
	w := newWorld(t, 1)
	s, u := onShare(w)
	w.nowMs += 2 * testKeep.Milliseconds()
	s.unmountAtCopy = true
	w.waitsForShare(s, u)
}

// The operator requested the full copy while the share was mounted, and so has not accepted an empty directory.
func TestShareUnmountedAfterAFullCopyWasRequested(t *testing.T) {
	w := newWorld(t, 1)
	s, u := onShare(w)
	u.fullDue.Store(true)
	u.listingDue.Store(true)
	s.readsLeft.Store(1)
	w.waitsForShare(s, u)
}

func TestDirectoryThatLosesOneObjectGetsAFullCopy(t *testing.T) {
	w := newWorld(t, 1)
	s, u := onShare(w)
	last := w.maintain(u).point
	w.maintain(u)
	delete(s.objects, last.String())

	w.write(plain, nil)
	if p := w.catchUp(u).point; p.Generation.Number != 2 {
		t.Errorf("the backup goes on with %s", p)
	}
}
