package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"lockstep/internal/sys/watch"
)

// maxHandshakes is how many incoming connections may be in their handshake at one time.
const maxHandshakes = 128

// acceptLoop accepts connections until the listener is closed.
func (t *Transport) acceptLoop(ln net.Listener) {
	for {
		raw, ok := t.nextConn(ln)
		if !ok {
			return
		}
		t.startHandshake(raw)
	}
}

// nextConn reports false when the listener is closed. It retries after other errors, because a lack of file descriptors may pass.
func (t *Transport) nextConn(ln net.Listener) (net.Conn, bool) {
	for range watch.Retries(t.ctx, 5*time.Millisecond, time.Second) {
		raw, err := ln.Accept()
		if err == nil {
			return raw, true
		}
		if t.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			break
		}
		t.log.Error("cannot accept peers", "error", err)
	}
	return nil, false
}

// startHandshake runs the accepting side of a connection in its own goroutine.
func (t *Transport) startHandshake(raw net.Conn) {
	// Close the oldest pending handshake, so that connections that send nothing cannot block the streams of an election.
	if oldest, n := t.reg.handshakes(); n >= maxHandshakes {
		t.logUnknownPeer(oldest.raw.RemoteAddr(), errors.New("too many connections in their handshake"))
		_ = oldest.Close()
	}
	c, ok := t.reg.add(raw, true)
	if !ok {
		return
	}
	started := t.spawn(func() {
		o, err := t.acceptHandshake(c)
		if err != nil {
			t.logAcceptError(c.RemoteAddr(), o, err)
			if refused := (refusal{}); errors.As(err, &refused) {
				t.sendRefusal(c, refused)
			}
			_ = c.Close()
			return
		}
		t.logRecovered(warningKey{o.hello.NodeID, o.kind, o.group, true})
		switch o.kind {
		case kindRaft:
			t.serveRaft(c, o.group, o.hello)
		case kindCalls:
			t.serveCalls(c, o.hello)
		}
	})
	if !started {
		_ = c.Close()
	}
}

// acceptHandshake is the accepting side of a handshake. If it returns nil, the peer was admitted and the connection has no deadline.
func (t *Transport) acceptHandshake(c *conn) (opening, error) {
	if err := c.raw.SetDeadline(time.Now().Add(t.limits.handshake)); err != nil {
		return opening{}, fmt.Errorf("set handshake deadline: %w", err)
	}
	var secured *tls.Conn
	if t.cfg.TLS != nil {
		secured = tls.Server(c.raw, c.serverTLS(t.cfg.TLS))
		if err := secured.HandshakeContext(t.ctx); err != nil {
			var notTLS tls.RecordHeaderError
			if errors.As(err, &notTLS) && string(notTLS.RecordHeader[:len(magic)]) == magic {
				return opening{}, refusal{errors.New("this node requires TLS on its internode port; enable it on all nodes or on none")}
			}
			if errors.As(err, &notTLS) {
				return opening{}, fmt.Errorf("%w: it does not speak TLS and this port does", errNotLockstep)
			}
			return opening{}, fmt.Errorf("tls handshake: %w", err)
		}
		c.Conn = secured
	}
	o, err := readOpening(c)
	if errors.Is(err, errSpeaksTLS) { // the peer cannot read the reason, but sees that a node is here
		return o, refusal{err}
	}
	if err != nil {
		return o, err
	}
	if err := t.checkOpening(c, o, secured); err != nil {
		return o, refusal{err}
	}
	hello, err := appendResponse(nil, response{protocol: protocolVersion, hello: t.self()})
	if err != nil {
		return o, err
	}
	if _, err := c.Write(hello); err != nil {
		return o, fmt.Errorf("respond to peer: %w", err)
	}
	t.reg.markEstablished(c)
	return o, c.raw.SetDeadline(time.Time{})
}

// refusal is an error whose text is sent to the peer.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// checkOpening returns why the accepting side refuses a peer.
func (t *Transport) checkOpening(c *conn, o opening, secured *tls.Conn) error {
	if o.protocol != protocolVersion {
		return fmt.Errorf("internode protocol version %d is not known, this node speaks %d; upgrade one node at a time", o.protocol, protocolVersion)
	}
	if secured != nil {
		if err := c.checkExpired(secured, o.hello.NodeID); err != nil {
			return err
		}
	}
	if err := t.checkHello(o.hello); err != nil && (!errors.Is(err, errUnlisted) || !t.admitsUnlisted(o, secured)) {
		return err
	}
	if secured != nil {
		if err := t.checkCertificate(secured, o.hello.NodeID); err != nil {
			return err
		}
	}
	if err := t.reg.claim(c, o.hello.NodeID, o.kind, o.group); err != nil {
		return err
	}
	if err := t.gate.Admit(o.hello, o.kind == kindRaft); err != nil {
		return err
	}
	if o.kind == kindRaft {
		if _, err := t.group(o.group); err != nil {
			return err
		}
	}
	return nil
}

// sendRefusal sends the reason to the peer, best effort. It then waits until the peer closes or
// the handshake's deadline passes. If it closed with unread bytes, TCP would reset the
// connection and the reason would be lost.
func (t *Transport) sendRefusal(c *conn, cause error) {
	b, err := appendResponse(nil, response{protocol: protocolVersion, refused: true, reason: cause.Error()})
	if err == nil {
		_, err = c.Write(b)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, io.LimitReader(c, openingHeader+maxHello))
	}
	if err != nil {
		t.log.Debug("refusal may not have been delivered", "error", err)
	}
}

// checkHello checks the Hello of a peer on either side of a handshake.
func (t *Transport) checkHello(h Hello) error {
	self := t.cfg.Self
	switch {
	case h.ClusterID != self.ClusterID:
		return fmt.Errorf("cluster ids differ: node %d is of %q, node %d of %q; check cluster.id", h.NodeID, h.ClusterID, self.NodeID, self.ClusterID)
	case h.Groups != self.Groups:
		return fmt.Errorf("numbers of raft groups differ: %d on node %d, %d on node %d; check raft.groups", h.Groups, h.NodeID, self.Groups, self.NodeID)
	case h.NodeID == self.NodeID:
		return fmt.Errorf("both sides are node %d: two nodes share an id, or raft.peers leads back to its own node", self.NodeID)
	}
	return t.checkListed(h.NodeID)
}

// dial connects to a node and opens a stream.
func (t *Transport) dial(ctx context.Context, node int32, kind streamKind, group uint32) (*conn, Hello, error) {
	c, hello, err := t.dialOnce(ctx, node, kind, group)
	key := warningKey{node, kind, group, false}
	if err == nil {
		t.logRecovered(key)
		return c, hello, nil
	}
	if t.ctx.Err() == nil && ctx.Err() == nil && !errors.Is(err, ErrClosed) && t.warnings.problem(key, reasonOf(err)) {
		t.log.Warn("no stream to peer", "node", node, "stream", kind.String(), "group", group, "reason", reasonOf(err))
	}
	return nil, Hello{}, err
}

func (t *Transport) dialOnce(ctx context.Context, node int32, kind streamKind, group uint32) (*conn, Hello, error) {
	addr, err := t.peerAddr(node)
	if err != nil {
		return nil, Hello{}, err
	}
	if kind == kindRaft && t.reg.isRaftDisabled() {
		return nil, Hello{}, ErrRaftDisabled
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()

	raw, err := t.connect(ctx, addr)
	if err != nil {
		return nil, Hello{}, fmt.Errorf("dial node %d: %w", node, err)
	}
	c, ok := t.reg.add(raw, false)
	if !ok {
		return nil, Hello{}, ErrClosed
	}
	// if the context ends, closing the connection ends the handshake
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	hello, err := t.dialHandshake(ctx, c, node, kind, group)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = c.Close()
		if t.ctx.Err() != nil {
			return nil, Hello{}, ErrClosed
		}
		return nil, Hello{}, fmt.Errorf("handshake with node %d: %w", node, err)
	}
	return c, hello, nil
}

// dialHandshake is the dialling side of a handshake.
func (t *Transport) dialHandshake(ctx context.Context, c *conn, node int32, kind streamKind, group uint32) (Hello, error) {
	if err := c.raw.SetDeadline(time.Now().Add(t.limits.handshake)); err != nil {
		return Hello{}, fmt.Errorf("set handshake deadline: %w", err)
	}
	if err := t.reg.claim(c, node, kind, group); err != nil {
		return Hello{}, err
	}
	if t.cfg.TLS != nil {
		secured := tls.Client(c.raw, c.clientTLS(t.cfg.TLS))
		err := secured.HandshakeContext(ctx)
		if plain, is := errors.AsType[tls.RecordHeaderError](err); is && string(plain.RecordHeader[:len(magic)]) == magic {
			return Hello{}, &RefusedError{Node: node, Reason: "it has no TLS on its internode port; enable it on all nodes or on none", ByPeer: true}
		}
		if err != nil {
			return Hello{}, fmt.Errorf("tls handshake: %w", err)
		}
		if err := cmp.Or(c.checkExpired(secured, node), t.checkCertificate(secured, node)); err != nil {
			return Hello{}, &RefusedError{Node: node, Reason: err.Error(), err: err}
		}
		c.Conn = secured
	}
	b, err := appendOpening(nil, opening{protocol: protocolVersion, kind: kind, group: group, hello: t.self()})
	if err != nil {
		return Hello{}, err
	}
	if _, err := c.Write(b); err != nil {
		return Hello{}, fmt.Errorf("send hello: %w", err)
	}
	a, err := readResponse(c)
	if errors.Is(err, io.EOF) {
		return Hello{}, fmt.Errorf("peer closed without a response, something else may listen there: %w", err)
	}
	if err != nil {
		return Hello{}, err
	}
	if err := t.checkResponse(a, node, kind); err != nil {
		return Hello{}, err
	}
	t.reg.markEstablished(c)
	return a.hello, c.raw.SetDeadline(time.Time{})
}

// checkResponse returns why the dialling side refuses a peer, or was refused.
func (t *Transport) checkResponse(a response, node int32, kind streamKind) error {
	if a.refused {
		return &RefusedError{Node: node, Reason: a.reason, ByPeer: true}
	}
	err := t.checkHello(a.hello)
	if err == nil && a.hello.NodeID != node {
		err = fmt.Errorf("the address of node %d belongs to node %d; check raft.peers", node, a.hello.NodeID)
	}
	if err == nil {
		err = t.gate.Admit(a.hello, kind == kindRaft)
	}
	if err != nil {
		return &RefusedError{Node: node, Reason: err.Error(), err: err}
	}
	return nil
}

// logAcceptError logs a failed handshake of an incoming connection. A known node is logged by its id, any other
// peer as unknown.
func (t *Transport) logAcceptError(from net.Addr, o opening, err error) {
	if t.ctx.Err() != nil {
		return
	}
	if o.hello.ClusterID == "" && o.protocol <= protocolVersion {
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
			t.log.Debug("connection ended before a hello", "remote-address", from, "error", err)
			return // a health check, or a peer that gave up
		}
		t.logUnknownPeer(from, err)
		return
	}
	if _, known := t.peerAddr(o.hello.NodeID); known != nil {
		t.logUnknownPeer(from, err)
		return
	}
	key := warningKey{o.hello.NodeID, o.kind, o.group, true}
	if t.warnings.problem(key, reasonOf(err)) {
		t.log.Warn("refused peer", "node", o.hello.NodeID, "stream", o.kind.String(), "group", o.group, "reason", reasonOf(err), "remote-address", from)
	}
}

func (t *Transport) logUnknownPeer(from net.Addr, err error) {
	if tell, withheld := t.warnings.unknownPeer(time.Now()); tell {
		t.log.Warn("closed connection of an unknown peer", "remote-address", from, "reason", err, "not-told-of", withheld)
	}
}

func (t *Transport) logRecovered(key warningKey) {
	if t.warnings.recovered(key) {
		t.log.Info("peer is back", "node", key.node, "stream", key.kind.String(), "group", key.group, "incoming", key.incoming)
	}
}
