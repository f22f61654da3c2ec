package memory

import (
	"math/bits"
	"sync"
)

// Large broker responses, and large requests that are partly read, use pooled buffers: allocating and zeroing a megabyte costs as
// much as copying it.
const (
	minPooled = 64 << 10
	maxPooled = 16 << 20
)

// pools holds buffers by size class: minPooled, twice that, and so on.
var pools [9]sync.Pool

// poolOf returns the class of buffers for n bytes, -1 if they are not kept.
func poolOf(n int) int {
	if n < minPooled || n > maxPooled {
		return -1
	}
	return bits.Len(uint(n-1)) - bits.Len(uint(minPooled-1))
}

// BufferBytes returns the memory that TakeBuffer takes for n bytes, which may be twice as much.
func BufferBytes(n int) int64 {
	if class := poolOf(n); class >= 0 {
		return minPooled << class
	}
	return int64(n)
}

// TakeBuffer returns n bytes that are not zeroed.
func TakeBuffer(n int) []byte {
	class := poolOf(n)
	if class < 0 {
		return make([]byte, n)
	}
	if b, _ := pools[class].Get().(*[]byte); b != nil {
		return (*b)[:n]
	}
	return make([]byte, n, minPooled<<class)
}

// PutBuffer gives back a buffer from TakeBuffer.
func PutBuffer(b []byte) {
	if class := poolOf(cap(b)); class >= 0 && cap(b) == minPooled<<class {
		pools[class].Put(&b)
	}
}
