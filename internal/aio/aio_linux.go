package aio

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// File is open for durable writes past the page cache. Any goroutine may call WriteAt.
type File struct{ file *os.File }

// Open opens a file that exists.
func Open(path string) (*File, error) {
	// O_DSYNC, not a flag of each request: sandboxes that imitate Linux may ignore those.
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT|unix.O_DSYNC, 0)
	if err != nil {
		return nil, err
	}
	return &File{f}, nil
}

// Close implements io.Closer. No write may be under way.
func (f *File) Close() error { return f.file.Close() }

// WriteAt writes whole blocks from aligned memory, and returns when they are on disk. An error that
// is errors.ErrUnsupported says that nothing was written: a container may forbid the calls.
func (f *File) WriteAt(p []byte, at int64) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	q, err := takeQueue()
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	n, err := q.write(f.file.Fd(), p, at)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	if err != nil {
		return n, &os.PathError{Op: "write", Path: f.file.Name(), Err: err}
	}
	return n, nil
}

// request is struct iocb of linux/aio_abi.h. The two fields that depend on the byte order are zero.
type request struct {
	_        [2]uint64
	opcode   uint16
	_        int16
	fd       uint32
	buf, n   uint64
	at       int64
	_        uint64
	flags    uint32
	signalFD uint32
}

const (
	opWrite    = 1 // IOCB_CMD_PWRITE
	flagSignal = 1 // IOCB_FLAG_RESFD
)

// event is struct io_event.
type event struct {
	_      [2]uint64
	result int64 // bytes, or a negative errno
	_      int64
}

// queue is a kernel context for one write at a time.
type queue struct {
	context uintptr
	signal  *os.File // the eventfd
	poller  syscall.RawConn
	request request
	list    [1]*request
	event   event
	errno   syscall.Errno // of reap
	try     func(uintptr) bool
}

// idle are the queues that no write uses. They stay for the life of the process, because destroying
// one takes the kernel many milliseconds. There are as many as writes were ever under way at once.
var idle struct {
	sync.Mutex
	queues []*queue
}

func takeQueue() (*queue, error) {
	idle.Lock()
	defer idle.Unlock()
	if n := len(idle.queues); n > 0 {
		q := idle.queues[n-1]
		idle.queues = idle.queues[:n-1]
		return q, nil
	}
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	q := &queue{signal: os.NewFile(uintptr(fd), "eventfd"), request: request{opcode: opWrite, flags: flagSignal, signalFD: uint32(fd)}}
	q.list[0], q.try = &q.request, q.reap
	if q.poller, err = q.signal.SyscallConn(); err != nil {
		return nil, errors.Join(err, q.signal.Close())
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&q.context)), 0); errno != 0 {
		return nil, errors.Join(os.NewSyscallError("io_setup", errno), q.signal.Close())
	}
	return q, nil
}

func (q *queue) giveBack() {
	idle.Lock()
	defer idle.Unlock()
	idle.queues = append(idle.queues, q)
}

// write gives the queue back, unless a write may still be in it.
func (q *queue) write(fd uintptr, p []byte, at int64) (int, error) {
	var pinned runtime.Pinner
	pinned.Pin(&p[0])
	defer pinned.Unpin()
	q.request.fd, q.request.buf, q.request.n, q.request.at = uint32(fd), uint64(uintptr(unsafe.Pointer(&p[0]))), uint64(len(p)), at
	// The scheduler must hear of this call. It blocks if the file system waits for its journal, and a
	// raw call would then stop the garbage collector, and so the whole process.
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, q.context, 1, uintptr(unsafe.Pointer(&q.list))); errno != 0 {
		q.giveBack()
		return 0, fmt.Errorf("%w: %w", errors.ErrUnsupported, os.NewSyscallError("io_submit", errno))
	}
	if err := q.poller.Read(q.try); err != nil {
		return 0, err
	}
	if q.errno != 0 {
		return 0, fmt.Errorf("io_getevents: %s", q.errno.Error()) // ENOSYS must not pass for "nothing was written"
	}
	defer q.giveBack()
	if q.event.result < 0 {
		return 0, syscall.Errno(-q.event.result)
	}
	return int(q.event.result), nil
}

// reap does not wait. The poller is told of each signal, so the eventfd's counter need not be read.
func (q *queue) reap(uintptr) (done bool) {
	for {
		var now unix.Timespec
		n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, q.context, 0, 1, uintptr(unsafe.Pointer(&q.event)), uintptr(unsafe.Pointer(&now)), 0)
		if q.errno = errno; errno != unix.EINTR {
			return errno != 0 || n == 1
		}
	}
}
