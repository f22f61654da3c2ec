package aio

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const block = 4096

func open(t *testing.T) (*File, string) {
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Open(path)
	if errors.Is(err, syscall.EINVAL) {
		t.Skip("the file system of TMPDIR has no direct writes")
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f, path
}

func blockOf(t *testing.T, b byte) []byte {
	p, err := unix.Mmap(-1, 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Munmap(p) })
	copy(p, bytes.Repeat([]byte{b}, block))
	return p
}

func TestWritesAtOnce(t *testing.T) {
	f, path := open(t)
	if flags, err := unix.FcntlInt(f.file.Fd(), unix.F_GETFL, 0); err != nil || flags&unix.O_DSYNC == 0 {
		t.Errorf("writes are not durable: flags %#x, %v", flags, err)
	}
	if _, err := f.WriteAt(blockOf(t, 0), 0); errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("this system forbids the calls: %v", err)
	}
	const writers, each = 4, 8
	var wg sync.WaitGroup
	for w := range writers {
		p := blockOf(t, byte('a'+w))
		wg.Go(func() {
			for i := range each {
				if n, err := f.WriteAt(p, int64(w*each+i)*block); n != block || err != nil {
					t.Errorf("%d bytes, %v", n, err)
				}
			}
		})
	}
	wg.Wait()
	got, err := os.ReadFile(path)
	for w := range writers {
		if err != nil || bytes.Count(got[w*each*block:][:each*block], []byte{byte('a' + w)}) != each*block {
			t.Fatalf("the blocks of writer %d are wrong: %v", w, err)
		}
	}
	if n := len(idle.queues); n > writers {
		t.Errorf("%d queues for %d writers", n, writers)
	}
}

func TestFailedWriteIsAnError(t *testing.T) {
	f, _ := open(t)
	if _, err := f.WriteAt(blockOf(t, 1), -block); err == nil {
		t.Error("a write before the file's start succeeded")
	}
}
