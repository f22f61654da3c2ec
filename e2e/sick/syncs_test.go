//go:build e2e

package sick

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// holdSyncs is the argument that makes the test's binary become a node whose syncs the test holds.
const holdSyncs = "hold-syncs"

// execWithHeldSyncs becomes the command. Each of its syncs waits for whoever listens at socket: see seccomp_unotify(2).
func execWithHeldSyncs(socket string, command []string) error {
	runtime.LockOSThread() // the filter is the thread's

	syncs := []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SYNCFS}
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the call's number
	for i, call := range syncs {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jt: uint8(len(syncs) - i)})
	}
	filter = append(filter,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})

	// As on a disk, only a fatal signal ends the wait.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("hold syncs, which needs Linux 5.19: %w", errno)
	}

	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return err
	}
	file, err := conn.File()
	if err != nil {
		return err
	}
	if err := unix.Sendmsg(int(file.Fd()), []byte{0}, unix.UnixRights(int(fd)), nil, 0); err != nil {
		return err
	}
	return syscall.Exec(command[0], command, os.Environ())
}

// disk decides how long the syncs of one node take. They never reach the real disk, which would add its own time.
type disk struct {
	mu      sync.Mutex
	each    time.Duration
	stalled time.Time // until then
	held    int
}

// newDisk returns a disk, and the command through which a node starts on it.
func newDisk(t *testing.T) (*disk, []string) {
	socket := filepath.Join(t.TempDir(), "syncs")
	self, err := os.Executable()
	check(t, err)
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket})
	check(t, err)
	t.Cleanup(func() { conn.Close() })

	d := &disk{}
	go func() {
		for {
			fd, err := receiveFile(conn)
			if err != nil {
				return
			}
			go d.serve(fd)
		}
	}()
	return d, []string{self, holdSyncs, socket}
}

func receiveFile(conn *net.UnixConn) (int, error) {
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return 0, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	if err != nil {
		return 0, err
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return 0, err
	}
	return fds[0], nil
}

// serve responds to the syncs of one process until it has ended. Syncs do not wait for each other.
func (d *disk) serve(fd int) {
	var waiting sync.WaitGroup
	defer unix.Close(fd)
	defer waiting.Wait()

	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(ready, -1)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			return
		}

		var request [10]uint64 // struct seccomp_notif, which begins with its id
		if !ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_RECV, &request[0]) {
			continue
		}

		done := time.After(d.delay())
		waiting.Go(func() {
			<-done
			success := [3]uint64{request[0]} // struct seccomp_notif_resp
			ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_SEND, &success[0])
		})
	}
}

// ioctl reports false if the caller of the sync is gone.
func ioctl(fd int, request uintptr, arg *uint64) bool {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(arg)))
		if errno != unix.EINTR {
			return errno == 0
		}
	}
}

func (d *disk) delay() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	delay := max(d.each, time.Until(d.stalled))
	if delay > 0 {
		d.held++
	}
	return delay
}

// set makes each sync take a time, and lets none end before a moment. It returns how many were held since the last call.
func (d *disk) set(each time.Duration, stalled time.Time) (held int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	held = d.held
	d.each, d.stalled, d.held = each, stalled, 0
	return held
}
