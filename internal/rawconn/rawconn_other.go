//go:build !linux

package rawconn

import (
	"net"
	"syscall"
)

// Wrap returns c.
func Wrap(c net.Conn) net.Conn { return c }

// Receive reads nothing.
func Receive(uintptr, []byte) (int, syscall.Errno) { return 0, syscall.ENOSYS }
