//go:build e2e

package protocol

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// loginConn is a connection to one side as one user (SASL PLAIN, whose password
// is its name). It is opened again when the other end has closed it. One goroutine
// uses it at a time.
type loginConn struct {
	side *harness.Side
	user string
	how  login
	nc   net.Conn
}

func (c *loginConn) close() {
	if c.nc != nil {
		c.nc.Close()
		c.nc = nil
	}
}

// send sends a request and reads the response. A request that is not to be answered
// is followed by one that is.
func (c *loginConn) send(ctx context.Context, x *exchange) (diffOutcome, error) {
	if c.nc == nil {
		if err := c.dial(ctx); err != nil {
			c.close()
			return diffOutcome{}, err
		}
	}
	out, err := c.exchange(x)
	if err != nil || out.state != "answered" {
		c.close() // the next request connects again
	}
	return out, err
}

// clientHost is where the matrix's clients are. The node is at another address.
const clientHost = "127.0.0.2"

func (c *loginConn) dial(ctx context.Context) error {
	d := net.Dialer{Timeout: recordedWithin, LocalAddr: &net.TCPAddr{IP: net.ParseIP(clientHost)}}
	nc, err := d.DialContext(ctx, "tcp", c.side.Addr)
	if err != nil {
		return err
	}
	c.nc = nc
	if c.how == unknownClient {
		return nil
	}
	if err := c.handshake(); err != nil || c.how == halfLoggedIn {
		return err
	}
	out, err := c.exchange(&exchange{name: "login", key: int16(kmsg.SASLAuthenticate), version: 1, build: func(*harness.Side) kmsg.Request { return plainLogin(c.user, c.user) }})
	if err != nil {
		return err
	}
	resp, ok := out.resp.(*kmsg.SASLAuthenticateResponse)
	if !ok {
		return fmt.Errorf("log in as %s: %s", c.user, out.state)
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil || c.how == loggedIn {
		return err
	}
	return c.handshake()
}

func (c *loginConn) handshake() error {
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Mechanism = "PLAIN"
	out, err := c.exchange(&exchange{name: "login", key: req.Key(), version: 1, build: func(*harness.Side) kmsg.Request { return req }})
	if err != nil {
		return err
	}
	if resp, ok := out.resp.(*kmsg.SASLHandshakeResponse); !ok || resp.ErrorCode != 0 {
		return fmt.Errorf("sasl handshake: %s", out.state)
	}
	return nil
}

func plainLogin(user, password string) kmsg.Request {
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.SASLAuthBytes = []byte("\x00" + user + "\x00" + password)
	return req
}

func (c *loginConn) exchange(x *exchange) (diffOutcome, error) {
	const correlation, probe = 7, 8
	if err := c.nc.SetDeadline(time.Now().Add(recordedWithin)); err != nil {
		return diffOutcome{}, err
	}
	raw, req := x.bytes(c.side, correlation)
	if x.ackless {
		raw = append(raw, kmsg.NewRequestFormatter(kmsg.FormatterClientID("e2e")).AppendRequest(nil, harness.APIVersionsRequest(0), probe)...)
	}
	var frame []byte
	sent := time.Now()
	_, err := c.nc.Write(raw)
	if err == nil {
		frame, err = harness.ReadResponse(c.nc)
	}
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return diffOutcome{state: "closed"}, nil
	case err != nil:
		return diffOutcome{}, err
	}
	if got := binary.BigEndian.Uint32(frame); x.ackless && got == probe {
		return diffOutcome{state: "unanswered"}, nil
	} else if got != correlation {
		return diffOutcome{}, fmt.Errorf("correlation id %d, want %d", got, correlation)
	}
	resp, err := harness.DecodeResponse(req, frame[4:])
	nameAgain(c.side, req, resp)
	return answered(req, resp, sent), err
}
