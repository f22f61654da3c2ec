package walstore

import (
	"sync"
	"syscall"
	"time"
	"unsafe"
)

const (
	// smallWrite is the size of the buffer that a log always has.
	smallWrite = 16 << 10
	// largeWrite is the size of the buffer for larger batches, and so of the largest write. It is
	// one huge page: the kernel pins it at once, and the disk gets it in one piece.
	largeWrite = 2 << 20
	// keepLarge is the minimum idle time before the large buffer is freed.
	keepLarge = 2 * time.Second
)

// writeBuffer is the aligned memory from which a log is written. Its zero value is ready.
type writeBuffer struct {
	mu      sync.Mutex // held from take to done; guards what follows
	small   []byte
	large   []byte // a part of mapping; nil while the log is idle
	mapping []byte
	used    bool // large was taken since the timer was set
	timer   *time.Timer
}

// take returns a buffer of whole blocks for writing size bytes. It may be shorter than that.
func (b *writeBuffer) take(size, block int) []byte {
	b.mu.Lock()
	small := roundUp(smallWrite, block)
	if size > small && b.mapLarge() {
		b.used = true
		return b.large
	}
	if len(b.small) != small {
		b.small = aligned(make([]byte, small+block), small, block)
	}
	return b.small
}

func (b *writeBuffer) done() { b.mu.Unlock() }

// mapLarge reports whether there is a large buffer. Without one, a batch takes more writes.
func (b *writeBuffer) mapLarge() bool {
	if b.large != nil {
		return true
	}
	// Only the aligned half is ever touched.
	m, err := syscall.Mmap(-1, 0, 2*largeWrite, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return false
	}
	b.mapping = m
	b.large = aligned(m, largeWrite, largeWrite)
	preferHugePage(b.large)
	b.timer = time.AfterFunc(keepLarge, b.expire)
	return true
}

// expire frees the large buffer if it was idle, and otherwise restarts the timer.
func (b *writeBuffer) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used {
		b.used = false
		b.timer.Reset(keepLarge)
		return
	}
	b.unmap()
}

// release frees the large buffer.
func (b *writeBuffer) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unmap()
}

func (b *writeBuffer) unmap() {
	if b.large != nil {
		b.timer.Stop()
		_ = syscall.Munmap(b.mapping) // fails only for what is not mapped
		b.mapping = nil
		b.large = nil
		b.used = false
	}
}

// aligned returns size bytes of p whose address is a multiple of unit.
func aligned(p []byte, size, unit int) []byte {
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(p))) % uintptr(unit))
	return p[skip : skip+size : skip+size]
}
