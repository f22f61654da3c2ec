package repair

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
)

func newTestIndex(t *testing.T, limit int) *keyIndex {
	x := &keyIndex{limit: limit, file: keyFile{dir: TempDir{Path: t.TempDir()}}}
	t.Cleanup(x.file.close)
	return x
}

// overwrittenTable has 2,000 keys, each written twice. Only the broker of node 2 has cleaned it. 100 records fit into memory.
func overwrittenTable(t *testing.T) *keyedWorld {
	w := &keyedWorld{copyWorld: newCopyWorld(t, true)}
	for batch := range 40 {
		var keys []string
		for i := range 100 {
			keys = append(keys, fmt.Sprint(batch%20*100+i))
		}
		w.put(keys...)
	}

	w.local.become(w.full, w.full.end)
	w.clean(w.peer(2), w.full.end, 0)
	w.c.cfg.KeyFiles.Path, w.c.comparing.limit = t.TempDir(), 100
	return w
}

func logBytes(logs ...*partLog) (size int64) {
	for _, log := range logs {
		for _, b := range log.batches {
			size += int64(len(b))
		}
	}
	return size
}

// compareLiving compares the local log with that of node 2, one batch at a time. It calls step before each read.
func (w *keyedWorld) compareLiving(ctx context.Context, step func(*keyComparison)) (found keyDifferences, read int64, err error) {
	var running *keyComparison
	progress := new(comparedCopy)
	metered := func(log *partLog) keyLog {
		return meteredKeys{livingLog{w, log, func() { step(running) }}, w.c, progress}
	}

	err = w.c.runComparison(w.p, 2, metered(w.local), metered(w.peers.logs[2]), func(c *keyComparison) (err error) {
		running = c
		found, err = c.differences(ctx)
		return err
	})
	return found, progress.read, err
}

func TestEachLogIsReadOnce(t *testing.T) {
	w := overwrittenTable(t)
	var inMemory int
	var onDisk int64
	found, read, err := w.compareLiving(t.Context(), func(c *keyComparison) {
		inMemory, onDisk = max(inMemory, len(c.index.records)), max(onDisk, c.index.file.size)
	})

	if size := logBytes(w.local, w.peers.logs[2]); err != nil || found.first() != nil || read > size {
		t.Errorf("%+v, %v, after %d bytes of logs that have %d", found.first(), err, read, size)
	}
	if inMemory > w.c.comparing.limit || onDisk == 0 || onDisk > 11*w.full.end {
		t.Errorf("%d records were in memory, and the file had %d bytes for %d", inMemory, onDisk, w.full.end)
	}
}

func TestKeyFileIsAlwaysReleased(t *testing.T) {
	for name, c := range map[string]struct {
		interrupt func(w *keyedWorld, file *os.File, cancel func())
		want      error
	}{
		"it succeeds":     {func(*keyedWorld, *os.File, func()) {}, nil},
		"it is cancelled": {func(_ *keyedWorld, _ *os.File, cancel func()) { cancel() }, context.Canceled},
		"it is damaged":   {func(_ *keyedWorld, f *os.File, _ func()) { _, _ = f.WriteAt([]byte("damage"), 40) }, errRunDamaged},
		"it is cut short": {func(_ *keyedWorld, f *os.File, _ func()) { _ = f.Truncate(40) }, errRunDamaged},
		"writes fail":     {func(_ *keyedWorld, f *os.File, _ func()) { _ = f.Close() }, errKeyFile},
	} {
		w := overwrittenTable(t)
		if err := os.WriteFile(filepath.Join(w.c.cfg.KeyFiles.Path, keyFileName), nil, 0o600); err != nil { // as a crash may leave it
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		var file *os.File
		found, _, err := w.compareLiving(ctx, func(running *keyComparison) {
			if file != nil || running.index.file.file == nil {
				return
			}
			file = running.index.file.file
			if left, err := os.ReadDir(w.c.cfg.KeyFiles.Path); err != nil || len(left) > 0 {
				t.Errorf("%s: a crash would leave %v, %v", name, left, err)
			}
			c.interrupt(w, file, cancel)
		})
		cancel()

		if !errors.Is(err, c.want) || found.first() != nil {
			t.Errorf("%s: %+v, %v; want %v", name, found.first(), err, c.want)
		}
		if err := file.Close(); !errors.Is(err, os.ErrClosed) {
			t.Errorf("%s: the file was still open: %v", name, err)
		}
	}
}

func TestComparisonKeepsAwayFromTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := overwrittenTable(t)
		var room, used, most int64
		w.c.cfg.KeyFiles.Spare = func() int64 { return room - used }
		compare := func(spare int64) (read int64, err error) {
			room, used, most = spare, 0, 0
			_, read, err = w.compareLiving(t.Context(), func(c *keyComparison) {
				used = c.index.file.size
				most = max(most, used)
			})
			return read, err
		}

		if _, err := compare(20_000); !errors.Is(err, errNoRoomForKeys) || most == 0 || most > 10_000 {
			t.Errorf("with little room it took %d bytes: %v", most, err)
		}
		if read, err := compare(21_000); !errors.Is(err, errNoRoomForKeys) || read > 0 {
			t.Errorf("with hardly more room it read %d bytes: %v", read, err)
		}
		if _, err := compare(100_000); err != nil {
			t.Errorf("with enough room: %v", err)
		}

		<-time.After(keyFileBackoff)
		w.peers.logs[2].become(w.full, w.full.end)
		if _, err := compare(-1); err != nil || most > 0 {
			t.Errorf("equal logs on a full disk took %d bytes: %v", most, err)
		}
	})
}

// Producers may fill the disk while a comparison waits for a peer, and writes nothing.
func TestKeyFileIsGivenUpWhenTheDiskFills(t *testing.T) {
	w := overwrittenTable(t)
	spare := int64(1 << 30)
	w.c.cfg.KeyFiles.Spare = func() int64 { return spare }

	_, _, err := w.compareLiving(t.Context(), func(c *keyComparison) {
		if spare == 0 && c.index.file.size > 0 {
			t.Error("the file is kept at the reserve")
		}
		if c.index.file.size > 0 {
			c.index.limit, spare = maxIndexedRecords, 0
		}
	})
	if !errors.Is(err, errNoRoomForKeys) {
		t.Error(err)
	}
}

func TestComparisonCountsInTheTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewFetcher(t.Context(), CopyConfig{BytesPerSecond: 1000}, nil)
		c.limiter.reserve(1 << 20)
		c.runs[copyTP] = &copyRun{shown: PartitionCopy{To: 60}, read: sample{offsets: 1, cost: 1000, bytes: 1000}}
		plain := c.Progress().Left

		c.runs[copyTP].compacted = true
		c.comparing.copies.staged[fsm.TP{}] = 5000
		if more := c.Progress().Left - plain; more != 2*(61+5)*time.Second {
			t.Errorf("two logs of 61 and 5 kB add %v at 1 kB/s", more)
		}
	})
}

func TestProgressOfACopyShowsItsComparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := overwrittenTable(t)
		size := logBytes(w.local)
		w.peers.logs[2].become(w.full, w.full.end)
		w.c.cfg.Sizes = func(context.Context, uint64) ([]int64, error) { return nil, nil }
		known := make(chan struct{})
		close(known)
		w.c.topics.sizes[copyTP.Topic] = &topicSizes{asked: time.Now(), known: known, bytes: []int64{0, 0, 0, size}}

		var last CopyProgress
		w.peers.hook = func() { last = w.c.Progress() }
		if err := w.c.ProveKeys(t.Context(), w.p); err != nil {
			t.Fatal(err)
		}

		// Before the peer's log was read, the local one had been read within the meter's first second.
		if len(last.Partitions) != 1 || last.Left != time.Second {
			t.Errorf("halfway: %+v", last)
		}
		if p := w.c.Progress(); len(p.Partitions) > 0 || p.Left != 0 {
			t.Errorf("afterwards: %+v", p)
		}
	})
}

// FuzzStoredRun requires that a run is read as it was written, and that any other bytes end in an error.
func FuzzStoredRun(f *testing.F) {
	records := []keyed{{offset: 7, in: [2]bool{true, false}}, {offset: math.MaxInt64, key: math.MaxUint64, tombstone: true, in: [2]bool{true, true}}}
	written := encodeRun(records, 7)
	f.Add(written)
	f.Add(written[:len(written)-1])
	f.Add(bytes.Repeat([]byte{0xff}, 40))

	f.Fuzz(func(t *testing.T, data []byte) {
		run := storedRun{size: int64(len(data)), records: len(records), base: 7, top: math.MaxInt64, sum: crc32.ChecksumIEEE(written)}
		reader := newStoredRunReader(bytes.NewReader(data), run, 0)

		var got []keyed
		r, err := reader.next()
		for ; err == nil; r, err = reader.next() {
			got = append(got, r)
		}
		if intact := errors.Is(err, io.EOF); intact != bytes.Equal(data, written) || intact && !slices.Equal(got, records) {
			t.Errorf("%+v, %v", got, err)
		}
	})
}

// The first peer's log differs, so its comparison needs a file. The second peer has the same records as the copy.
func TestEqualPeerProvesACopyWithoutRoomForAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := overwrittenTable(t)
		w.peer(3).become(w.full, w.full.end)
		w.c.cfg.KeyFiles.Spare = func() int64 { return 0 }
		if _, err := w.c.CompareKeys(t.Context(), w.p, 2); !errors.Is(err, errNoRoomForKeys) {
			t.Fatalf("the comparison with the cleaned peer: %v", err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := w.c.ProveKeys(ctx, w.p); err != nil {
			t.Errorf("the copy is not proven: %v", err)
		}
	})
}
