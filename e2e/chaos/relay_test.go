//go:build e2e

package chaos

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// relay stands between one producer's clients and the nodes, or between a node and its broker. It delays
// a request as a network does: the client gives up its connection, and the server gets the request on
// that connection later.
type relay struct {
	mu     sync.Mutex
	order  *delay // for the next request of its API
	held   []delayedRequest
	closed bool
}

// delay says which request is held back.
type delay struct {
	api kmsg.Key
	// silent: the client waits for the response. Otherwise it loses its connection, and repeats the request.
	silent bool
	taken  chan struct{}
}

type delayedRequest struct {
	api   kmsg.Key
	frame []byte
	link  *relayed
}

// relayed is one connection through a relay.
type relayed struct {
	client, server net.Conn
	awaited        chan uint32 // the correlation id of its held request
	answered       chan bool
}

// pipeEnd fails as a socket does, so that the client connects again.
type pipeEnd struct{ net.Conn }

func (p pipeEnd) Write(b []byte) (int, error) {
	n, err := p.Conn.Write(b)
	if errors.Is(err, io.ErrClosedPipe) {
		err = net.ErrClosed
	}
	return n, err
}

func (p pipeEnd) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	if errors.Is(err, io.ErrClosedPipe) || errors.Is(err, io.EOF) {
		err = net.ErrClosed
	}
	return n, err
}

func (r *relay) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	outer, inner := net.Pipe()
	if err := r.connect(ctx, inner, network, addr); err != nil {
		return nil, err
	}
	return pipeEnd{outer}, nil
}

func (r *relay) connect(ctx context.Context, client net.Conn, network, addr string) error {
	server, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, network, addr)
	if err != nil {
		client.Close()
		return err
	}
	link := &relayed{client: client, server: server, awaited: make(chan uint32, 1), answered: make(chan bool, 1)}
	go r.passRequests(link)
	go link.passAnswers()
	return nil
}

// brokerRelays has a relay between each node and its broker.
type brokerRelays map[*harness.Broker]*relay

// via is for ClusterOpts.Via.
func (all brokerRelays) via(t *testing.T) func(*harness.Broker) string {
	return func(b *harness.Broker) string {
		ln, err := net.Listen("tcp", harness.Loopback(harness.FreePort(t)))
		if err != nil {
			t.Fatal(err)
		}
		r := new(relay)
		all[b] = r
		t.Cleanup(func() {
			ln.Close()
			r.close()
		})
		go func() {
			for {
				client, err := ln.Accept()
				if err != nil {
					return
				}
				_ = r.connect(t.Context(), client, "tcp", b.Addr()) // the node tries again
			}
		}()
		return ln.Addr().String()
	}
}

func framed(frame []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)
}

func (r *relay) passRequests(link *relayed) {
	defer link.client.Close()
	for {
		frame, err := harness.ReadResponse(link.client) // a request has the same frame
		if err == nil {
			if d := r.take(link, frame); d != nil {
				if d.silent {
					_, _ = io.Copy(io.Discard, link.client)
				}
				return
			}
			_, err = link.server.Write(framed(frame))
		}
		if err != nil {
			link.server.Close()
			return
		}
	}
}

func (link *relayed) passAnswers() {
	defer close(link.answered)
	defer link.client.Close()
	for {
		frame, err := harness.ReadResponse(link.server)
		if err != nil {
			return
		}
		select {
		case id := <-link.awaited:
			if id == binary.BigEndian.Uint32(frame) {
				link.answered <- true
				return
			}
			link.awaited <- id
		default:
			_, _ = link.client.Write(framed(frame)) // passRequests notices that the client has gone
		}
	}
}

// hold holds back the next request of an API. taken is closed when that has come.
func (r *relay) hold(api kmsg.Key, silent bool) (taken <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order = &delay{api, silent, make(chan struct{})}
	return r.order.taken
}

// pass withdraws a trigger that no request has met.
func (r *relay) pass() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order = nil
}

func (r *relay) take(link *relayed, frame []byte) *delay {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.order
	if d == nil || r.closed || kmsg.Key(binary.BigEndian.Uint16(frame)) != d.api {
		return nil
	}
	r.order, r.held = nil, append(r.held, delayedRequest{d.api, frame, link})
	link.awaited <- binary.BigEndian.Uint32(frame[4:])
	close(d.taken)
	return d
}

// deliver sends the held requests, and returns the APIs of those that got a response.
func (r *relay) deliver() (answered []kmsg.Key) {
	r.mu.Lock()
	held := r.held
	r.held = nil
	r.mu.Unlock()
	for _, h := range held {
		err := h.link.server.SetDeadline(time.Now().Add(2 * time.Second))
		if err == nil {
			_, err = h.link.server.Write(framed(h.frame))
		}
		if err == nil && <-h.link.answered {
			answered = append(answered, h.api)
		}
		h.link.server.Close()
	}
	return answered
}

// close drops what is held.
func (r *relay) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.held {
		h.link.server.Close()
	}
	r.held, r.closed = nil, true
}
