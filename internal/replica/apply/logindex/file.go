package logindex

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
)

// file holds the blocks of one Spill. It is unlinked at once, so its space is freed when the process ends.
type file struct {
	*os.File
	last uint64 // the newest entry of its blocks
}

// extent is a block's place in a file.
type extent struct {
	file      *file
	at        int64
	size, sum uint32
}

func (e extent) read() ([]byte, error) {
	data := make([]byte, e.size)
	_, err := e.file.ReadAt(data, e.at)
	switch {
	case errors.Is(err, os.ErrClosed):
		return nil, ErrTrimmed
	case err == nil && crc32.Checksum(data, castagnoli) == e.sum:
		return data, nil
	case err == nil:
		err = errors.New("checksum mismatch")
	}
	return nil, fmt.Errorf("read the index of the raft log: %w; check the disk of data_dir, and start the node again", err)
}

// Spill moves the blocks to a file if they take too much memory. After an error the blocks stay in memory, and Spill tries again
// when the index has grown by its memory limit once more.
func (x *Index) Spill() error {
	if x.inMemory < x.failedAt+x.limit {
		return nil
	}

	var blocks []*block
	data := make([]byte, 0, x.inMemory)
	for _, p := range x.partitions {
		for i := len(p.blocks) - 1; i >= 0 && p.blocks[i].file == nil; i-- {
			blocks = append(blocks, &p.blocks[i])
			data = append(data, p.blocks[i].data...)
		}
	}

	f, err := writeFile(x.dir, data)
	if err != nil {
		x.failedAt = x.inMemory
		return err
	}
	x.files = append(x.files, f)
	x.inMemory = 0
	x.failedAt = 0

	x.mu.Lock()
	defer x.mu.Unlock()
	var at int64
	for _, b := range blocks {
		b.extent = extent{file: f, at: at, size: uint32(len(b.data)), sum: crc32.Checksum(b.data, castagnoli)}
		b.data = nil
		at += int64(b.size)
		f.last = max(f.last, b.last)
	}
	return nil
}

func writeFile(dir string, data []byte) (*file, error) {
	f, err := os.CreateTemp(dir, "log-index-*.tmp")
	if err != nil {
		return nil, err
	}

	err = os.Remove(f.Name())
	if err == nil {
		_, err = f.Write(data)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{File: f}, nil
}

// closeFiles closes the oldest n files.
func (x *Index) closeFiles(n int) {
	for _, f := range x.files[:n] {
		_ = f.Close() // its contents are no longer needed
	}
	x.files = slices.Delete(x.files, 0, n)
}
