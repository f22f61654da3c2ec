package staging

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// A file has its bytes in order, however they are split between the buffer, the page cache and direct writes.
func TestWriterKeepsTheOrderOfBytes(t *testing.T) {
	want := make([]byte, directAfterBytes+4*blockBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // it never fails

	for _, largest := range []int{200, 3 * bufferBytes, 2 * blockBytes} {
		f, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}

		w, rng := newWriter(f, new(atomic.Int32)), rand.New(rand.NewPCG(1, 2))
		for rest := want; len(rest) > 0 && err == nil; {
			n := min(1+rng.IntN(largest), len(rest))
			err, rest = w.write(rest[:n/9], rest[n/9:n]), rest[n:]
			if rng.IntN(len(want)/2) < n {
				err = errors.Join(err, w.flush())
			}
		}
		err = errors.Join(err, w.flush(), f.Close())

		got, readErr := os.ReadFile(f.Name())
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("writes of up to %d bytes: %d of %d bytes, or others: %v, %v", largest, len(got), len(want), err, readErr)
		}
	}
}

// A restore has hundreds of files open.
func TestWritersShareFewBlocks(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	var blocks atomic.Int32
	w, data := newWriter(f, &blocks), make([]byte, directAfterBytes)
	for _, others := range []int32{maxBlocks, 0} {
		blocks.Store(others)
		if err := w.write(data, data); err != nil || others == maxBlocks && w.block != nil {
			t.Errorf("it takes a block beside %d others: %v", others, err)
		}
		if err := w.flush(); err != nil || blocks.Load() != others {
			t.Errorf("%d blocks are in use, of which others have %d: %v", blocks.Load(), others, err)
		}
	}
}

// Some file systems accept O_DIRECT, and then refuse a write. An unaligned position has that effect on most.
func TestRefusedDirectWriteLosesNothing(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if err := errors.Join(setDirect(f, true), setDirect(f, false)); err != nil {
		t.Skipf("not run: the temporary folder has no direct writes: %v", err)
	}

	want := make([]byte, directAfterBytes+2*blockBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // it never fails

	w := newWriter(f, new(atomic.Int32))
	if err := w.write(want[:directAfterBytes], nil); err != nil || w.block == nil {
		t.Fatalf("a large file is not written directly: %v", err)
	}

	const odd = directAfterBytes - 1
	if _, err := f.Seek(odd, io.SeekStart); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.add(want[odd:]), w.flush()); err != nil {
		t.Fatal(err)
	}

	got, err := os.ReadFile(f.Name())
	if !bytes.Equal(got, want) || w.directBuffers.Load() != 0 {
		t.Errorf("%d of %d bytes, or others; %d blocks are in use: %v", len(got), len(want), w.directBuffers.Load(), err)
	}
}
