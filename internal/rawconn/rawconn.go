// Package rawconn reads and writes TCP sockets without telling Go's scheduler.
//
// An ordinary system call wakes the runtime's monitor thread, which then polls in case the call
// blocks. On a node that handles single records, that costs more than the calls. A socket's calls
// never block: Go's poller does the waiting. Only Linux has this path.
package rawconn

import (
	"io"
	"net"
)

// Vectored reports whether WriteBuffers writes to c with one system call.
func Vectored(c io.Writer) bool {
	switch c.(type) {
	case *net.TCPConn, buffersWriter:
		return true
	}
	return false
}

type buffersWriter interface {
	writeBuffers(bufs [][]byte) (int, error)
}

// WriteBuffers writes all of bufs, and may change the slices in it.
func WriteBuffers(w io.Writer, bufs net.Buffers) (err error) {
	if c, ok := w.(buffersWriter); ok {
		_, err = c.writeBuffers(bufs)
	} else {
		rest := bufs // only this path allocates
		_, err = rest.WriteTo(w)
	}
	return err
}
