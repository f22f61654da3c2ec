package walstore

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// testFiles watches and disturbs real files.
type testFiles struct {
	Files
	block        int   // 0: the real one
	syncErr      error // of the next Sync
	unsynced     int   // writes since the last Sync
	firstWrites  int   // that reach a block which had none
	bytes        int   // of all writes
	cachedWrites atomic.Int64
	prefetches   atomic.Int64
	reads        atomic.Int64
}

func (fs *testFiles) Create(dir, name string, size uint64) (File, error) {
	f, err := fs.Files.Create(dir, name, size)
	return &testFile{File: f, fs: fs}, err
}

func (fs *testFiles) Open(dir, name string) (File, error) {
	f, err := fs.Files.Open(dir, name)
	return &testFile{File: f, fs: fs}, err
}

type testFile struct {
	File
	fs        *testFiles
	readTo    atomic.Int64
	writtenTo int64
}

func (f *testFile) Block() int { return max(f.fs.block, f.File.Block()) }

func (f *testFile) noteRead(at, n int64) {
	if n > 0 && at+n > f.readTo.Load() {
		f.readTo.Store(at + n)
	}
}

func (f *testFile) ReadAt(p []byte, at int64) (int, error) {
	f.fs.reads.Add(1)
	f.noteRead(at, int64(len(p)))
	return f.File.ReadAt(p, at)
}

func (f *testFile) Prefetch(at, n int64) {
	f.noteRead(at, n)
	f.fs.prefetches.Add(1)
	f.File.Prefetch(at, n)
}

func (f *testFile) WriteAt(p []byte, at int64) (int, error) {
	if block := f.Block(); len(p)%block != 0 || at%int64(block) != 0 || &aligned(p, 1, block)[0] != &p[0] {
		return 0, errors.New("not whole blocks")
	}
	if at < f.readTo.Load() {
		f.fs.cachedWrites.Add(1)
	}
	if end := at + int64(len(p)); end > f.writtenTo {
		f.writtenTo = end
		f.fs.firstWrites++
	}
	f.fs.bytes += len(p)
	f.fs.unsynced++
	return f.File.WriteAt(p, at)
}

func (f *testFile) Sync() error {
	if err := f.fs.syncErr; err != nil {
		f.fs.syncErr = nil
		return err
	}
	f.fs.unsynced = 0
	return f.File.Sync()
}

// tear stores a batch in the log in dir, which must hold es. Then it puts back those changed
// sectors for which lost is true, as a power cut would, and returns how many were changed.
func tear(t *testing.T, dir string, es entries, size int, lost func(nth int) bool) (changed int) {
	t.Helper()
	l := openOurs(t, dir, 64<<10, nil)
	es.check(t, l)
	path := segments(t, dir)[0]
	es = append(entries{}, es...)
	must(t, l.StoreLogs(es.add(size)))
	must(t, l.Close())
	raw := contents(t, path)
	// Before the write, zeros followed the acknowledged batches.
	old := make([]byte, len(raw))
	if n := len(es) - 1; n > 0 {
		copy(old, raw[:entryOffsets(raw)[n]])
	}
	for at := 0; at < len(raw); at += sector {
		if !bytes.Equal(raw[at:at+sector], old[at:at+sector]) {
			if lost(changed) {
				copy(raw[at:at+sector], old[at:])
			}
			changed++
		}
	}
	must(t, os.WriteFile(path, raw, 0o600))
	return changed
}

// Whichever sectors of a write reach the disk, the acknowledged entries in its first block stay, and
// the log goes on.
func TestTornRewriteOfTheLastBlock(t *testing.T) {
	for _, acknowledged := range []int{0, 3300} {
		for mask := 1; mask < 8; mask++ {
			dir := t.TempDir()
			var es entries
			if acknowledged > 0 {
				l := openOurs(t, dir, 64<<10, nil)
				must(t, errors.Join(l.StoreLogs(es.add(acknowledged)), l.Close()))
			}
			if n := tear(t, dir, es, 1100, func(nth int) bool { return mask>>nth&1 == 1 }); n != 3 {
				t.Fatalf("the batch has %d sectors", n)
			}
			l := openOurs(t, dir, 64<<10, nil)
			es.check(t, l)
			must(t, l.StoreLogs(es.add(10)))
			es.check(t, l)
			must(t, l.Close())
		}
	}
}

// checkTorn takes a batch without an empty sector for damaged. So what a torn batch left must be gone
// before another one can be torn in its place.
func TestTornBatchIsCleared(t *testing.T) {
	dir := t.TempDir()
	l := openOurs(t, dir, 64<<10, nil)
	var es entries
	must(t, errors.Join(l.StoreLogs(es.add(100)), l.Close()))
	tear(t, dir, es, 30000, func(nth int) bool { return nth == 2 })
	l = openOurs(t, dir, 64<<10, nil)
	must(t, errors.Join(l.StoreLogs(es.add(100)), l.Close()))
	if raw := bytes.TrimRight(contents(t, segments(t, dir)[0]), "\x00"); len(raw) > sector {
		t.Errorf("the file has bytes up to %d", len(raw))
	}
}

// Entries count when they are synced. After a failed sync nothing counts: the next one may succeed
// although the bytes are lost.
func TestFailedSync(t *testing.T) {
	files := &testFiles{Files: NewDisk(hclog.NewNullLogger())}
	l := openOurs(t, t.TempDir(), 64<<10, files)
	defer l.Close()
	var es entries
	must(t, l.StoreLogs(es.add(100)))
	if files.unsynced > 0 {
		t.Error("an entry counts before it is synced")
	}
	files.syncErr = syscall.EIO
	for range 2 {
		if err := l.StoreLog(&raft.Log{Index: 2}); !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v", err)
		}
	}
	es.check(t, l)
}

// failingWriter writes the first half, and fails.
type failingWriter struct {
	*os.File
	err error
}

func (w failingWriter) WriteAt(p []byte, at int64) (int, error) {
	n, _ := w.File.WriteAt(p[:len(p)/2], at)
	return n, &os.PathError{Op: "write", Path: w.Name(), Err: w.err}
}

// If the file system has no direct writes, the log works without and says so once. Other errors are
// not taken for that.
func TestDirectWritesAreRefused(t *testing.T) {
	atWrite := func(cause error) func(string) (directWriter, error) {
		return func(path string) (directWriter, error) {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			return failingWriter{f, cause}, err
		}
	}
	for name, tc := range map[string]struct {
		open func(string) (directWriter, error)
		want error
	}{
		"at open":       {open: func(string) (directWriter, error) { return nil, syscall.EINVAL }},
		"not supported": {open: func(string) (directWriter, error) { return nil, syscall.EOPNOTSUPP }},
		"at write":      {open: atWrite(syscall.EINVAL)},
		"disk is full":  {open: atWrite(syscall.ENOSPC), want: syscall.ENOSPC},
	} {
		t.Run(name, func(t *testing.T) {
			var said strings.Builder
			dir := t.TempDir()
			l := openOurs(t, dir, 16<<10, &Disk{log: hclog.New(&hclog.LoggerOptions{Output: &said}), openDirect: tc.open})
			var es entries
			for range 5 {
				if err := l.StoreLogs(es.add(9000)); !errors.Is(err, tc.want) {
					t.Fatalf("got %v, want %v", err, tc.want)
				} else if err != nil {
					es = nil
					break
				}
			}
			must(t, l.Close())
			if n := strings.Count(said.String(), "refuses direct writes"); (n == 1) != (tc.want == nil) {
				t.Errorf("the log says: %s", &said)
			}
			l = openOurs(t, dir, 16<<10, nil)
			defer l.Close()
			es.check(t, l)
		})
	}
}

func TestBlockFor(t *testing.T) {
	for _, tc := range [][3]int{{512, 4096, 4096}, {16384, 4096, 16384}, {4096, 65536, 65536}, {128 << 10, 4096, 4096}, {12288, 4096, 4096}} {
		if got := blockFor(tc[0], tc[1]); got != tc[2] {
			t.Errorf("preferred %d, page %d: %d, want %d", tc[0], tc[1], got, tc[2])
		}
	}
}
