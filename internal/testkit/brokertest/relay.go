package brokertest

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Relay is a TCP relay in front of a broker. It records request frames, holds back
// responses and cuts connections.
type Relay struct {
	ln     net.Listener
	frames chan []byte // every request frame's body
	wg     sync.WaitGroup

	mu       sync.Mutex
	upstream string
	conns    []net.Conn
	dials    int
	gate     chan struct{} // responses pass while it is closed
	edit     func(frame []byte) []byte
}

// NewRelay starts a Relay, which ends with the test.
func NewRelay(t *testing.T, upstream string) *Relay {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &Relay{ln: ln, upstream: upstream, frames: make(chan []byte, 10000), gate: make(chan struct{})}
	close(r.gate)
	r.wg.Add(1)
	go r.accept()
	t.Cleanup(func() {
		_ = ln.Close()
		r.Cut()
		r.Release()
		r.wg.Wait()
	})
	return r
}

func (r *Relay) Addr() string { return r.ln.Addr().String() }

func (r *Relay) accept() {
	defer r.wg.Done()
	for {
		client, err := r.ln.Accept()
		if err != nil {
			return
		}
		r.mu.Lock()
		upstream := r.upstream
		r.mu.Unlock()
		server, err := net.Dial("tcp", upstream)
		if err != nil {
			_ = client.Close()
			continue
		}
		r.mu.Lock()
		r.dials++
		r.conns = append(r.conns, client, server)
		r.mu.Unlock()
		r.wg.Add(2)
		go r.pump(client, server, func(frame []byte) []byte {
			r.frames <- append([]byte(nil), frame[4:]...)
			return frame
		})
		go r.pump(server, client, func(frame []byte) []byte {
			r.mu.Lock()
			gate, edit := r.gate, r.edit
			r.mu.Unlock()
			<-gate
			if edit != nil {
				frame = edit(frame)
			}
			return frame
		})
	}
}

func (r *Relay) pump(from, to net.Conn, through func([]byte) []byte) {
	defer r.wg.Done()
	defer to.Close()
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(from, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		if _, err := io.ReadFull(from, frame[4:]); err != nil {
			return
		}
		if _, err := to.Write(through(frame)); err != nil {
			return
		}
	}
}

// Hold holds back responses until release.
func (r *Relay) Hold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gate = make(chan struct{})
}

func (r *Relay) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.gate:
	default:
		close(r.gate)
	}
}

func (r *Relay) EditResponses(edit func([]byte) []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.edit = edit
}

// Cut closes every connection.
func (r *Relay) Cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.conns = nil
}

// Redirect replaces the broker. It cuts the connections to the previous one.
func (r *Relay) Redirect(upstream string) {
	r.mu.Lock()
	r.upstream = upstream
	r.mu.Unlock()
	r.Cut()
}

func (r *Relay) DialCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.dials
}

// NextFrame waits for the next request frame of the given API key.
func (r *Relay) NextFrame(t *testing.T, key kmsg.Key) []byte {
	t.Helper()
	timeout := time.After(Wait)
	for {
		select {
		case f := <-r.frames:
			if int16(binary.BigEndian.Uint16(f)) == int16(key) {
				return f
			}
		case <-timeout:
			t.Fatalf("no %s request arrived", key.Name())
		}
	}
}
