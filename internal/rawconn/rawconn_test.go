package rawconn

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"
)

// pair returns the two ends of a connection; wrap is applied to the first.
func pair(t *testing.T, wrap func(net.Conn) net.Conn) (net.Conn, *net.TCPConn) {
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ours, err := new(net.Dialer).DialContext(t.Context(), "tcp", ln.Addr().String())
	theirs, err2 := ln.Accept()
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ours.Close(); theirs.Close() })
	return wrap(ours), theirs.(*net.TCPConn)
}

// More pieces and bytes than one call takes, or the socket holds, come back as they were.
func TestBytesArriveWhole(t *testing.T) {
	ours, theirs := pair(t, Wrap)
	random := rand.NewChaCha8([32]byte{})
	var bufs net.Buffers
	for _, size := range slices.Concat(slices.Repeat([]int{0, 1, 300}, 1000), []int{12 << 20, 0, 5}) {
		bufs = append(bufs, make([]byte, size))
		random.Read(bufs[len(bufs)-1])
	}
	want := append(bytes.Join(bufs, nil), "end"...)
	go func() { _, _ = io.Copy(theirs, io.LimitReader(theirs, int64(len(want)))); theirs.Close() }()
	written := make(chan error)
	go func() {
		err := WriteBuffers(ours, bufs)
		_, err2 := ours.Write([]byte("end"))
		written <- errors.Join(err, err2)
	}()
	got, err := io.ReadAll(ours)
	if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, want) || !Vectored(ours) {
		t.Errorf("%d of %d bytes, %v", len(got), len(want), err)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	read := func(c net.Conn) error { _, err := c.Read(make([]byte, 1)); return err }
	for want, fail := range map[error]func(net.Conn, *net.TCPConn) error{
		io.EOF:        func(ours net.Conn, theirs *net.TCPConn) error { theirs.Close(); return read(ours) },
		net.ErrClosed: func(ours net.Conn, _ *net.TCPConn) error { go ours.Close(); return read(ours) },
		syscall.ECONNRESET: func(ours net.Conn, theirs *net.TCPConn) error {
			_ = theirs.SetLinger(0)
			theirs.Close()
			return read(ours)
		},
		os.ErrDeadlineExceeded: func(ours net.Conn, _ *net.TCPConn) error {
			for {
				ours.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
				if n, err := ours.Write(make([]byte, 32<<20)); n > 0 {
					return err
				}
			}
		},
	} {
		plain, raw := fail(pair(t, func(c net.Conn) net.Conn { return c })), fail(pair(t, Wrap))
		if !errors.Is(raw, want) {
			t.Errorf("got %v, want %v", raw, want)
		}
		if p, ok := errors.AsType[*net.OpError](plain); ok {
			if r, ok := errors.AsType[*net.OpError](raw); !ok || r.Op != p.Op || r.Err.Error() != p.Err.Error() || r.Timeout() != p.Timeout() {
				t.Errorf("got %q, and package net says %q", raw, plain)
			}
		}
	}
}
