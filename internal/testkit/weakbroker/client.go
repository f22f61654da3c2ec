package weakbroker

import (
	"bufio"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

const (
	maxFrame     = 64 << 20
	mostAtOnce   = 64                   // in-flight requests of one client
	largestTaken = 10_000_000           // bytes; a larger request gets no response
	mostLate     = 2 * time.Millisecond // longest delay of a request, so that a later one can overtake it
)

// client is one connection. Its requests run in order or, with Disorder, concurrently. The
// responses are always in order.
type client struct {
	f       *Front
	ctx     context.Context // its end closes the connections to the client and to the broker
	answers chan chan []byte
	idle    chan net.Conn // to the broker; each carries one request at a time
}

func (f *Front) serve(conn net.Conn) {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	c := &client{f: f, ctx: ctx, answers: make(chan chan []byte, mostAtOnce), idle: make(chan net.Conn, mostAtOnce)}
	var wg sync.WaitGroup
	wg.Go(func() {
		for answer := range c.answers {
			if b := <-answer; b == nil {
				_ = conn.Close() // ends the loop below
			} else if _, err := conn.Write(b); err != nil {
				_ = conn.Close()
			}
		}
	})
	in := bufio.NewReader(conn)
	for {
		frame, err := wiretest.ReadFrame(in, maxFrame)
		if err != nil {
			break
		}
		if len(frame) > largestTaken {
			continue
		}
		answer := make(chan []byte, 1)
		c.answers <- answer
		if !f.weak[Disorder] {
			answer <- c.request(frame)
			continue
		}
		wg.Go(func() {
			<-time.After(rand.N(mostLate))
			answer <- c.request(frame)
		})
	}
	close(c.answers)
	wg.Wait()
}

// request returns the response frame, or nil to close the connection.
func (c *client) request(frame []byte) []byte {
	h, body, err := kafkawire.ParseRequestHeader(frame)
	if err != nil {
		return c.pass(frame) // the broker decides
	}
	if c.f.weak[Redpanda] && !redpandaServes(h.Key, h.Version) {
		return nil
	}
	if c.f.weak[Chronik] && slices.Contains(placeholders, kmsg.Key(h.Key)) {
		return onlyUnsupported(h.CorrelationID)
	}
	req, err := kafkawire.ParseRequest(h, body)
	if err != nil {
		return c.pass(frame)
	}
	edit := c.f.weaken(req)
	answer := c.pass(kafkawire.AppendRequest(nil, h, req)[4:])
	if edit == nil || answer == nil {
		return answer
	}
	_, body, err = kafkawire.ParseResponseHeader(h.Key, h.Version, answer[4:])
	if err != nil {
		return nil
	}
	resp := req.ResponseKind()
	if err := resp.ReadFrom(body); err != nil {
		return nil
	}
	edit(resp)
	return c.f.shorten(kafkawire.AppendResponse(nil, h.Key, resp.GetVersion(), h.CorrelationID, resp), h.Key)
}

// pass forwards a frame to the broker and returns its response.
func (c *client) pass(frame []byte) []byte {
	var broker net.Conn
	select {
	case broker = <-c.idle:
	default:
		var err error
		if broker, err = c.f.dial(c.ctx); err != nil {
			return nil
		}
		context.AfterFunc(c.ctx, func() { _ = broker.Close() })
	}
	out := append(kafkawire.AppendFrameSize(nil, len(frame)), frame...)
	if _, err := broker.Write(out); err != nil {
		return nil
	}
	answer, err := wiretest.ReadResponseFrame(broker, maxFrame)
	if err != nil {
		return nil
	}
	c.idle <- broker
	return append(kafkawire.AppendFrameSize(nil, len(answer)), answer...)
}
