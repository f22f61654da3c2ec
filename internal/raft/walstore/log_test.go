package walstore

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// store is a log of either implementation.
type store interface {
	raft.LogStore
	Close() error
}

func openOurs(t testing.TB, dir string, segmentBytes int, files Files) *Log {
	t.Helper()
	l, err := Open(Config{Dir: dir, SegmentBytes: segmentBytes, Logger: hclog.NewNullLogger(), Files: files})
	must(t, err)
	return l
}

// libraryLog has raft-wal's own segments.
type libraryLog struct {
	*wal.WAL
	meta *metadb.BoltMetaDB
}

func (l libraryLog) Close() error { return errors.Join(l.WAL.Close(), l.meta.Close()) }

func openLibrary(t testing.TB, dir string, segmentBytes int) store {
	t.Helper()
	meta := new(metadb.BoltMetaDB)
	w, err := wal.Open(dir, wal.WithMetaStore(meta), wal.WithSegmentSize(segmentBytes), wal.WithLogger(hclog.NewNullLogger()))
	must(t, err)
	return libraryLog{w, meta}
}

// entries is what a log must hold, from index 1 on.
type entries []*raft.Log

// add returns new entries of these sizes, without zeros.
func (es *entries) add(sizes ...int) []*raft.Log {
	from := len(*es)
	for _, n := range sizes {
		data := make([]byte, n)
		for i := range data {
			data[i] = byte(1 + (i+len(*es))%251)
		}
		*es = append(*es, &raft.Log{Index: uint64(len(*es) + 1), Term: 1, Data: data})
	}
	return (*es)[from:]
}

func TestTruncationRightAfterASegmentIsSealed(t *testing.T) {
	l := openOurs(t, t.TempDir(), 16<<10, nil)
	defer l.Close()
	var es entries
	for range 5 {
		must(t, l.StoreLogs(es.add(100, 20_000)))
		must(t, l.DeleteRange(uint64(len(es)), uint64(len(es))))
		es = es[:len(es)-1]
	}
	es.check(t, l)
}

func (es entries) check(t testing.TB, l raft.LogStore) {
	t.Helper()
	if last, err := l.LastIndex(); err != nil || last != uint64(len(es)) {
		t.Fatalf("the log ends at %d, want %d: %v", last, len(es), err)
	}
	for _, want := range es {
		var got raft.Log
		if err := l.GetLog(want.Index, &got); err != nil || got.Index != want.Index || !bytes.Equal(got.Data, want.Data) {
			t.Fatalf("entry %d of %d differs: %v", want.Index, len(es), err)
		}
	}
}

func segments(t testing.TB, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	must(t, err)
	return paths
}

func contents(t testing.TB, path string) []byte {
	t.Helper()
	raw, err := os.ReadFile(path)
	must(t, err)
	return raw
}

// The files are those that raft-wal writes, whatever the block size, also for batches that take
// several writes. Either side continues the other's log.
func TestSameFormatAsTheLibrary(t *testing.T) {
	const segmentBytes = 256 << 10
	for _, block := range []int{minBlock, maxBlock} {
		ours, theirs := t.TempDir(), t.TempDir()
		rnd := rand.New(rand.NewPCG(1, uint64(block)))
		var es entries
		for round := range 4 {
			a, b := store(openOurs(t, ours, segmentBytes, &testFiles{Files: NewDisk(hclog.NewNullLogger()), block: block})), openLibrary(t, theirs, segmentBytes)
			for i := range 12 {
				sizes := []int{rnd.IntN(9), rnd.IntN(5000), rnd.IntN(70000)}[:1+rnd.IntN(3)]
				if round == 1 && i == 5 {
					sizes = append(sizes, largeWrite+12345)
				}
				batch := es.add(sizes...)
				must(t, errors.Join(a.StoreLogs(batch), b.StoreLogs(batch)))
			}
			for range 2 { // the second waits for the next segment, if the first filled one
				batch := es.add(1)
				must(t, errors.Join(a.StoreLogs(batch), b.StoreLogs(batch)))
			}
			es.check(t, a)
			es.check(t, b)
			must(t, errors.Join(a.Close(), b.Close()))
			ours, theirs = theirs, ours
		}
		paths := segments(t, ours)
		if len(paths) < 3 || len(paths) != len(segments(t, theirs)) {
			t.Fatalf("%d and %d segments", len(paths), len(segments(t, theirs)))
		}
		for _, path := range paths {
			a, b := contents(t, path), contents(t, filepath.Join(theirs, filepath.Base(path)))
			if !bytes.Equal(bytes.TrimRight(a, "\x00"), bytes.TrimRight(b, "\x00")) {
				t.Errorf("blocks of %d: %s differs", block, filepath.Base(path))
			}
		}
	}
}

// Readers get the newest entries while their block is written again, and never read that block, or
// one behind it, through the page cache.
func TestReadsWhileWriting(t *testing.T) {
	files := &testFiles{Files: NewDisk(hclog.NewNullLogger())}
	l := openOurs(t, t.TempDir(), 1<<20, files)
	defer l.Close()
	var es entries
	for i := range 150 {
		es.add(1 + i*i*7%30000)
	}
	written := make(chan int, len(es))
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range written {
			for _, want := range es[max(i-2, 0) : i+1] {
				var got raft.Log
				if err := l.GetLog(want.Index, &got); err != nil || !bytes.Equal(got.Data, want.Data) {
					t.Errorf("entry %d differs: %v", want.Index, err)
				}
			}
		}
	})
	for i, e := range es {
		if err := l.StoreLog(e); err != nil {
			t.Error(err)
			break
		}
		written <- i
	}
	close(written)
	wg.Wait()
	es.check(t, l)
	if n := files.cachedWrites.Load(); n > 0 {
		t.Errorf("%d writes of blocks that were read through the page cache", n)
	}
	if files.prefetches.Load() == 0 {
		t.Error("nothing was read ahead in the growing segment")
	}
}

func TestSegmentOfAnotherLog(t *testing.T) {
	for _, nth := range []int{0, 2} { // a sealed one, and the newest
		dir := t.TempDir()
		l := openOurs(t, dir, 16<<10, nil)
		var es entries
		for _, n := range []int{20000, 20000, 100} {
			must(t, l.StoreLogs(es.add(n)))
		}
		must(t, l.Close())
		paths := segments(t, dir)
		must(t, os.WriteFile(paths[nth], contents(t, paths[1]), 0o600))
		if _, err := Open(Config{Dir: dir, SegmentBytes: 16 << 10, Logger: hclog.NewNullLogger()}); !errors.Is(err, ErrDamaged) {
			t.Errorf("segment %d: %v", nth, err)
		}
	}
}

// A log has the large buffer only while it takes large batches.
func TestIdleLogReleasesItsBuffer(t *testing.T) {
	l := openOurs(t, t.TempDir(), 1<<20, nil)
	defer l.Close()
	b := &l.filer.buffer
	mapped := func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.large != nil
	}
	var es entries
	must(t, l.StoreLogs(es.add(5000)))
	if mapped() {
		t.Error("a small batch took the large buffer")
	}
	for range 2 {
		must(t, l.StoreLogs(es.add(100000)))
		b.expire()
		b.expire()
		if mapped() || b.timer.Stop() {
			t.Error("the buffer or its timer stays")
		}
	}
	es.check(t, l)
}
