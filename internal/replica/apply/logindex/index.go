// Package logindex records where each partition's batches lie in a Raft group's log, and which offsets the state machine assigned
// to them. The log is decoded once for all partitions. A partition that is behind then reads only its own batches, at its own
// pace, so its work is proportional to what it missed.
//
// The index holds no records, and needs about 40 bytes for each batch. Every 4 MiB of it move to an unnamed file in data_dir. It
// is trimmed with the Raft log. It is not durable, because a starting node rereads the log from its checkpoint anyway.
//
// A batch that is read by itself must match its checksums. If it does not, the whole entry is read, and the entry's checksum
// stops the node if the log is damaged. A transaction marker is in no entry, and is built again. A merged batch from which
// duplicates were removed is rebuilt from its whole entry.
package logindex

import (
	"errors"
	"slices"
	"sort"
	"sync"

	"lockstep/fsm"
)

const (
	// blockBytes is how much of a partition's index is read at once.
	blockBytes = 4 << 10
	// memoryBytes of blocks stay in memory, enough for about 100,000 batches. Then they move to a file.
	memoryBytes = 4 << 20
)

// ErrTrimmed says that the Raft log no longer has a partition's next batch.
var ErrTrimmed = errors.New("the raft log was trimmed")

// Index is the index of one Raft group. Any goroutine may call After and EndsBy. Only one may call the other methods.
type Index struct {
	dir      string
	limit    int    // memoryBytes, which tests lower
	inMemory int    // bytes of the blocks that are in no file
	failedAt int    // inMemory when a file could not be written; 0: the last one was
	first    uint64 // as of the last Trim
	files    []*file

	mu         sync.RWMutex // guards what follows; the goroutine that changes it reads without
	start      uint64       // the index covers the entries after it
	partitions map[fsm.TP]*partition
}

type partition struct {
	blocks  []block
	trimmed uint64 // the last entry of the blocks that were dropped
}

// block is consecutive Refs of one partition. Those of one entry are in one block.
type block struct {
	last uint64 // the entry of the last Ref
	data []byte // only appended to; nil if it is in a file
	extent
}

// New returns the index of an empty log. Its files will be in dir.
func New(dir string) *Index {
	return &Index{dir: dir, limit: memoryBytes, partitions: make(map[fsm.TP]*partition)}
}

// Reset empties the index and closes its files. It continues with the entry after start.
func (x *Index) Reset(start uint64) {
	x.mu.Lock()
	x.start = start
	clear(x.partitions)
	x.mu.Unlock()

	x.inMemory = 0
	x.failedAt = 0
	x.closeFiles(len(x.files))
}

// Add notes what the state machine made of the next entry.
func (x *Index) Add(entry []byte, a fsm.Applied) {
	truncates := slices.ContainsFunc(a.Results, func(r fsm.Result) bool { return r.Kind == fsm.KindTruncate })

	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range a.Items {
		it := &a.Items[i]
		if truncates && truncatedBy(a.Results[it.Command.Nth+1:], it) {
			continue
		}

		ref := newRef(entry, it, a.Results[it.Command.Nth].Parts)
		b := x.blockFor(it.TP, it.Command.Index)
		before := len(b.data)
		b.data = ref.appendTo(b.data)
		b.last = it.Command.Index
		x.inMemory += len(b.data) - before
	}
}

// truncatedBy reports whether a later command of the same entry truncated the batch.
func truncatedBy(rest []fsm.Result, it *fsm.Item) bool {
	for i := range rest {
		if c := &rest[i]; c.Kind == fsm.KindTruncate && c.Verdict == fsm.Done && c.TP == it.TP && c.BaseOffset <= it.Base {
			return true
		}
	}
	return false
}

// blockFor returns the block for a Ref of the entry at index. x.mu is held.
func (x *Index) blockFor(tp fsm.TP, index uint64) *block {
	p := x.partitions[tp]
	if p == nil {
		p = new(partition)
		x.partitions[tp] = p
	}

	if n := len(p.blocks); n > 0 {
		if b := &p.blocks[n-1]; b.file == nil && (len(b.data) < blockBytes || b.last == index) {
			return b
		}
	}
	p.blocks = append(p.blocks, block{})
	return &p.blocks[len(p.blocks)-1]
}

// Trim forgets the entries before first, which the Raft log has dropped.
func (x *Index) Trim(first uint64) {
	if first <= x.first {
		return
	}
	x.first = first

	x.mu.Lock()
	for _, p := range x.partitions {
		x.dropBlocks(p, p.search(first-1))
	}
	x.mu.Unlock()

	x.closeFiles(sort.Search(len(x.files), func(i int) bool { return x.files[i].last >= first }))
}

// Remove forgets a deleted partition.
func (x *Index) Remove(tp fsm.TP) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p := x.partitions[tp]; p != nil {
		x.dropBlocks(p, len(p.blocks))
		delete(x.partitions, tp)
	}
}

// dropBlocks drops a partition's first n blocks. x.mu is held.
func (x *Index) dropBlocks(p *partition, n int) {
	if n == 0 {
		return
	}

	for _, b := range p.blocks[:n] {
		x.inMemory -= len(b.data)
	}
	p.trimmed = p.blocks[n-1].last
	p.blocks = append([]block(nil), p.blocks[n:]...)
}

// search returns the number of blocks that have nothing after an entry.
func (p *partition) search(after uint64) int {
	return sort.Search(len(p.blocks), func(i int) bool { return p.blocks[i].last > after })
}

// After returns a partition's next items after an entry, none if it has no more. They end with the last item of an entry.
func (x *Index) After(tp fsm.TP, index uint64) ([]Ref, error) {
	b, err := x.blockAfter(tp, index)
	if err == nil && b.file != nil {
		b.data, err = b.read()
	}
	if err != nil {
		return nil, err
	}
	return readRefs(b.data, tp, index)
}

// EndsBy reports whether a partition is known to have no item after an entry. It reads no file.
func (x *Index) EndsBy(tp fsm.TP, index uint64) bool {
	b, err := x.blockAfter(tp, index)
	return err == nil && b.last == 0
}

// blockAfter returns an empty block if there is none.
func (x *Index) blockAfter(tp fsm.TP, index uint64) (block, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()

	p := x.partitions[tp]
	if index < x.start || p != nil && index < p.trimmed {
		return block{}, ErrTrimmed
	}
	if p != nil {
		if i := p.search(index); i < len(p.blocks) {
			return p.blocks[i], nil
		}
	}
	return block{}, nil
}
