//go:build race && linux

package rawconn

import (
	"os"
	"runtime"
	"sync"
	"syscall"
	"unsafe"
)

// The race detector does not see what the kernel does. Package syscall tells it of the buffers, and
// that every write comes before every later read. The other end of a test's connection uses that
// package, so a byte from or to a device of no consequence joins its order.

var device = sync.OnceValue(func() *os.File {
	f, err := os.OpenFile("/dev/zero", os.O_RDWR, 0)
	if err != nil {
		panic(err)
	}
	return f
})

func noteRead(b []byte) {
	runtime.RaceWriteRange(unsafe.Pointer(&b[0]), len(b))
	_, _ = syscall.Read(int(device().Fd()), make([]byte, 1))
}

func noteWrite(bufs [][]byte) {
	for _, b := range bufs {
		if len(b) > 0 {
			runtime.RaceReadRange(unsafe.Pointer(&b[0]), len(b))
		}
	}
	_, _ = syscall.Write(int(device().Fd()), nil)
}
