package datadir

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// site is a data_dir with an identity and a log, which its node has open.
type site struct {
	*Watch
	t                  *testing.T
	stop               context.CancelFunc
	dir, identity, log string
	writer             *os.File
}

func newSite(t *testing.T) *site {
	dir := filepath.Join(t.TempDir(), "data")
	s := &site{t: t, dir: dir, identity: filepath.Join(dir, "identity"), log: filepath.Join(dir, "raft", "group", "log")}
	s.fill("log")

	ctx, stop := context.WithCancel(t.Context())
	save := func() error {
		return errors.Join(os.RemoveAll(s.identity), os.WriteFile(s.identity, []byte("saved"), 0o600))
	}
	s.Watch, s.stop = New(ctx, Config{Identity: s.identity, Recorded: s.log, SaveIdentity: save, Logger: hclog.NewNullLogger()}), stop
	s.must(s.Add(s.identity, s.log))
	t.Cleanup(s.RemoveAll)

	var err error
	s.writer, err = os.OpenFile(s.log, os.O_WRONLY|os.O_APPEND, 0)
	s.must(err)
	t.Cleanup(func() { s.must(s.writer.Close()) })
	return s
}

func (s *site) fill(log string) {
	s.must(os.MkdirAll(filepath.Dir(s.log), 0o700))
	s.must(os.WriteFile(s.identity, []byte("identity"), 0o600))
	s.must(os.WriteFile(s.log, []byte(log), 0o600))
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) append() error {
	_, err := s.writer.WriteString("+")
	return err
}

func (s *site) checks(kind finding.Kind, text string) {
	s.t.Helper()
	s.must(s.Check())
	if got := s.Problem(); got.Kind != kind || !strings.Contains(got.Text, text) {
		s.t.Fatalf("the problem is %+v, want %q with %q", got, kind, text)
	}
}

func (s *site) holds(path, want string) {
	s.t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		s.t.Fatalf("%s holds %q, %v; want %q", path, got, err, want)
	}
}

func TestOwnChangesAreNoProblem(t *testing.T) {
	s := newSite(t)
	s.must(s.Write(s.append))
	s.must(os.Chmod(s.log, 0o640))
	s.must(os.Link(s.log, filepath.Join(s.dir, "backup")))
	s.checks("", "")

	s.Remove(s.log)
	s.must(os.Remove(s.log))
	s.checks("", "")
}

func TestWritesWaitUntilMovedFilesAreBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.must(os.Rename(s.dir, s.dir+"-moved"))
		s.checks(finding.DataDirMoved, "moved or hidden")
		if _, err := os.Stat(s.dir); err == nil {
			t.Fatal("a second data_dir was made")
		}

		done := make(chan error, 1)
		go func() { done <- s.Write(s.append) }()
		synctest.Wait()
		s.holds(filepath.Join(s.dir+"-moved", "raft", "group", "log"), "log")

		s.must(os.Rename(s.dir+"-moved", s.dir))
		s.checks("", "")
		s.must(<-done)
		s.holds(s.log, "log+")
	})
}

func TestWriteUnderWayIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		slowDisk, returned := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(returned)
			err := s.Write(func() error {
				<-slowDisk
				return s.append()
			})
			if !errors.Is(err, ErrStopped) {
				t.Errorf("the write returned %v", err)
			}
		}()
		synctest.Wait()

		s.must(os.RemoveAll(s.dir))
		s.checks(finding.DataDirRewritten, "has written them again")
		s.holds(s.log, "log")
		close(slowDisk)
		synctest.Wait()
		if watch.Closed(returned) {
			t.Fatal("a write to a deleted file has returned")
		}

		s.stop()
		<-returned
		s.checks(finding.DataDirRewritten, "")
		s.holds(s.log, "log+")
	})
}

func TestWriteByPathLooksFirst(t *testing.T) {
	s := newSite(t)
	s.must(s.AwaitInPlace(s.log))

	s.must(os.Rename(s.dir, s.dir+"-moved"))
	s.fill("older")
	s.stop()
	if err := s.AwaitInPlace(s.log); !errors.Is(err, ErrStopped) {
		t.Errorf("a write into another directory may begin: %v", err)
	}
}

func TestDeletedFilesAreWrittenAgainEachTime(t *testing.T) {
	s := newSite(t)
	for _, path := range []string{s.log, s.dir, s.identity} {
		s.must(os.RemoveAll(path))
		s.checks(finding.DataDirRewritten, "")
		s.checks(finding.DataDirRewritten, "")
		s.holds(s.log, "log")
		s.holds(s.identity, "saved")
	}

	s.must(s.append()) // as a store does when it is closed
	s.checks(finding.DataDirRewritten, "")
	s.holds(s.log, "log+")
}

func TestOtherFilesAreNotReplaced(t *testing.T) {
	s := newSite(t)
	for range 2 { // the second time they overwrite the node's copies
		s.must(os.RemoveAll(s.log))
		s.must(os.RemoveAll(s.identity))
		s.fill("older")
		s.checks(finding.DataDirDeleted, "a different file now exists at")
		s.holds(s.log, "older")

		s.must(os.Rename(s.dir, filepath.Join(t.TempDir(), "aside")))
		s.checks(finding.DataDirRewritten, "")
		s.holds(s.log, "log")
	}

	s.fill("older")
	s.checks(finding.DataDirDeleted, "a different file now exists at")
}

func TestRewriteIsRepeatedUntilItSucceeds(t *testing.T) {
	s := newSite(t)
	s.must(os.RemoveAll(s.dir))
	s.must(os.WriteFile(s.dir, nil, 0o600))
	s.checks(finding.DataDirDeleted, "cannot write them again")

	s.must(os.Remove(s.dir))
	s.checks(finding.DataDirRewritten, "")
	s.holds(s.log, "log")
}

func TestTruncatedFileIsLostForGood(t *testing.T) {
	s := newSite(t)
	s.must(os.Truncate(s.log, 0))
	s.checks(finding.WrongDataDir, "was overwritten")

	s.fill("a longer log")
	s.checks(finding.WrongDataDir, "was overwritten")
}

// addFile watches one more file.
func (s *site) addFile(content []byte) string {
	path := filepath.Join(s.dir, "snapshot")
	s.must(os.WriteFile(path, content, 0o600))
	s.must(s.Add(path))
	return path
}

func TestProblemEndsWhenTheDeletedFileIsNoLongerNeeded(t *testing.T) {
	s := newSite(t)
	path := s.addFile([]byte("snapshot"))
	s.must(os.Remove(path))
	s.checks(finding.DataDirRewritten, "")
	s.holds(s.identity, "identity")

	s.Remove(path)
	s.checks("", "")
}

func TestCopyLeavesOutZeros(t *testing.T) {
	s := newSite(t)
	content := make([]byte, 4<<20+1)
	copy(content[copyBlock-2:], "across two blocks")
	path := s.addFile(content)
	s.must(os.Remove(path))
	s.checks(finding.DataDirRewritten, "")

	got, err := os.ReadFile(path)
	s.must(err)
	info, err := os.Stat(path)
	s.must(err)
	if used := info.Sys().(*syscall.Stat_t).Blocks * 512; !bytes.Equal(got, content) || used > 1<<20 {
		t.Errorf("the copy has %d bytes and uses %d; equal to the original: %t", len(got), used, bytes.Equal(got, content))
	}
}

func TestUnknownErrorIsAFailedDisk(t *testing.T) {
	for want, fail := range map[error]func(*site){
		os.ErrClosed: func(s *site) { s.must(s.files[s.log].Close()) },
		syscall.ELOOP: func(s *site) {
			s.must(os.Rename(s.dir, s.dir+"-moved"))
			s.must(os.Symlink(s.dir, s.dir))
		},
	} {
		s := newSite(t)
		fail(s)
		s.stop() // so that a write that is held back returns

		if err := s.Check(); !errors.Is(err, want) || s.Problem().Text != "" {
			t.Errorf("Check returned %v with the problem %q, want only %v", err, s.Problem().Text, want)
		}
		if err := s.Write(func() error { return syscall.EIO }); !errors.Is(err, syscall.EIO) {
			t.Errorf("after %v, a failed write returned %v", want, err)
		}
	}
}

func TestRewriteWaitsForRoomForAllFiles(t *testing.T) {
	s := newSite(t)
	content := bytes.Repeat([]byte("x"), 100)
	path := s.addFile(content)
	room := int64(len(content) + len("log") + len("identity") - 1)
	s.cfg.Room = func(string) int64 { return room }

	s.must(os.RemoveAll(s.dir))
	s.checks(finding.DataDirDeleted, "disk.reserve")
	if _, err := os.Stat(s.log); err == nil {
		t.Error("a file was copied although the others do not fit")
	}

	room++
	s.checks(finding.DataDirRewritten, "")
	s.holds(path, string(content))

	room = int64(len(content)) // outdated copies are replaced one at a time
	s.lateWrites.Add(1)
	s.checks(finding.DataDirRewritten, "")
}
