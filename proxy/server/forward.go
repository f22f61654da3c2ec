package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// forwardLifetime is enough to bootstrap. The other node does not see the client's address, so the connection must end within
// the 5 s in which a new ACL that names a host takes effect.
const forwardLifetime = 4 * time.Second

// forwardTarget returns the node to which a new connection is passed on. Without its broker a node can check no login and no
// permission, so a client that knows only this node would never learn of the others.
func (s *Server) forwardTarget(client net.Addr, l Listener) (to proxy.Endpoint, ok bool) {
	if s.cfg.Admission.Forwards == nil {
		return to, false
	}

	v := s.cluster.View()
	var others []proxy.Endpoint
	for id, at := range v.LiveNodes(l.Name) {
		if id == v.Self {
			return to, false
		}
		others = append(others, at)
	}

	needsBroker := l.SASL || s.cfg.UpstreamLogin || s.cfg.BrokerAuthenticates || s.cfg.BrokerAuthorizes()
	if others == nil || !v.CatalogReady || !needsBroker || !s.cfg.Admission.Forwards(client) {
		return to, false
	}
	return others[rand.IntN(len(others))], true
}

// forward passes a connection's bytes to another node, which does all checks. It ends early if this node serves again, because
// the client may take the connection for one to this node.
func (s *Server) forward(client net.Conn, l Listener, to proxy.Endpoint) {
	var parts sync.WaitGroup
	defer parts.Wait()

	ctx, cancel := context.WithTimeout(s.stopCtx, forwardLifetime)
	defer cancel()
	parts.Go(func() {
		s.awaitServing(ctx, l)
		cancel()
		client.Close()
	})

	var hello bytes.Buffer
	if l.TLS != nil && s.mayExpectThisNode(ctx, helloReader{client, io.TeeReader(client, &hello)}, l) {
		return
	}

	addr := net.JoinHostPort(to.Host, strconv.Itoa(int(to.Port)))
	node, err := l.on().Dial(ctx, addr)
	if err != nil {
		s.notices.warn("", "forward", "cannot forward a client to another node", "listener", l.Name, "address", addr, "error", err)
		return
	}
	context.AfterFunc(ctx, func() { node.Close() })

	// Whatever ends one direction ends the connection.
	parts.Go(func() {
		_, _ = io.Copy(node, io.MultiReader(&hello, client))
		cancel()
	})
	_, _ = io.Copy(client, node)
}

func (s *Server) awaitServing(ctx context.Context, l Listener) {
	watch.Until(ctx, s.cluster.Changed, func(v *proxy.View) bool {
		_, live := v.LiveNodes(l.Name)[v.Self]
		return live
	})
}

var errHelloRead = errors.New("the client's hello has been read")

// mayExpectThisNode reports whether a TLS client may have dialled this node's advertised host. Another node's certificate would
// be a fatal error to it, whereas it retries after a closed connection.
func (s *Server) mayExpectThisNode(ctx context.Context, client net.Conn, l Listener) bool {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Limits.PartialRequestTimeout)
	defer cancel()

	var dialled string
	err := tls.Server(client, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		dialled = hello.ServerName
		return nil, errHelloRead
	}}).HandshakeContext(ctx)
	if !errors.Is(err, errHelloRead) {
		return true
	}

	var own string
	v := s.cluster.View()
	for _, n := range v.Nodes {
		if n.ID == v.Self {
			own = n.Listeners[l.Name].Host
		}
	}

	// No client names an IP address in its hello, and Java names no host without a dot.
	if dialled == "" {
		return net.ParseIP(own) != nil || !strings.Contains(own, ".")
	}
	return strings.EqualFold(dialled, own)
}

// helloReader lets package tls read a client's hello without responding to it.
type helloReader struct {
	net.Conn
	from io.Reader
}

func (r helloReader) Read(p []byte) (int, error) { return r.from.Read(p) }
func (helloReader) Write(p []byte) (int, error)  { return len(p), nil }
