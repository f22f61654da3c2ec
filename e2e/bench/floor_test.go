//go:build e2e

package bench

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
)

const (
	floorTimes = 300
	floorBlock = 4 << 10
)

// floor measures what no design avoids, in microseconds. It keeps a load's rate, because an idle core or disk is slower to respond.
func (b *bench) floor(s *side, rate float64) string {
	var logs []func() error
	for _, n := range s.nodes() {
		logs = append(logs, b.bareLog(n.Broker.Dir))
	}
	return fmt.Sprintf("a bare direct write with its sync %.0f; the second fastest of three at once %.0f; a bare loopback round trip %.0f",
		b.medianAt(rate, 1, logs[0]), b.medianAt(rate, 2, logs...), b.medianAt(rate, 1, b.bareRoundTrip()))
}

// medianAt starts all operations together, again and again, and returns the median time until so many of them have ended.
func (b *bench) medianAt(rate float64, awaited int, operations ...func() error) (microseconds float64) {
	timer, err := links.NewTimer()
	b.must(err)
	defer timer.Close()

	type outcome struct {
		took time.Duration
		err  error
	}
	var times harness.Latencies
	outcomes := make(chan outcome, len(operations))
	for range floorTimes {
		began := time.Now()
		run := func(operation func() error) {
			err := operation()
			outcomes <- outcome{time.Since(began), err}
		}
		for _, operation := range operations[1:] {
			go run(operation)
		}
		run(operations[0])

		for i := range operations {
			o := <-outcomes
			b.must(o.err)
			if i+1 == awaited {
				times.Add(o.took)
			}
		}
		b.must(timer.Until(began.Add(time.Duration(float64(time.Second) / rate))))
	}
	return 1000 * times.At(0.5)
}

// bareLog returns a function that overwrites one block of a file and syncs it, as a Raft log does for a small entry.
func (b *bench) bareLog(dir string) func() error {
	block, err := unix.Mmap(-1, 0, floorBlock, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // it is aligned
	b.must(err)
	f, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE|unix.O_DIRECT, 0o600)
	b.must(err)
	b.t.Cleanup(func() { b.must(errors.Join(f.Close(), unix.Munmap(block))) })

	return func() error {
		block[0]++
		_, err := f.WriteAt(block, 0)
		return errors.Join(err, unix.Fdatasync(int(f.Fd())))
	}
}

// bareRoundTrip returns a function that sends a small message over TCP to another thread, and waits for its echo.
func (b *bench) bareRoundTrip() func() error {
	listener, err := new(net.ListenConfig).Listen(b.t.Context(), "tcp", "127.0.0.1:0")
	b.must(err)
	defer listener.Close()
	near := b.blocking(new(net.Dialer).DialContext(b.t.Context(), "tcp", listener.Addr().String()))
	far := b.blocking(listener.Accept())
	b.t.Cleanup(func() { b.must(near.Close()) })
	go func() {
		runtime.LockOSThread()
		defer far.Close()
		_, _ = io.Copy(struct{ io.Writer }{far}, struct{ io.Reader }{far}) // the other end sees any error
	}()

	message := make([]byte, 200)
	return func() error {
		if _, err := near.Write(message); err != nil {
			return err
		}
		_, err := io.ReadFull(near, message)
		return err
	}
}

// blocking turns a connection into a file that waits in the kernel. In Go's poller, one thread would serve both ends.
func (b *bench) blocking(conn net.Conn, err error) *os.File {
	b.must(err)
	defer conn.Close()
	f, err := conn.(*net.TCPConn).File()
	b.must(err)
	defer f.Close()
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	b.must(err)
	b.must(unix.SetNonblock(fd, false))
	return os.NewFile(uintptr(fd), "loopback")
}
