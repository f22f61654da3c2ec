package admin

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// connections keeps the admin port from taking the node's last files.
type connections struct {
	limit int
	log   hclog.Logger

	mu     sync.Mutex
	open   map[net.Conn]time.Time // since when it waits for a request; zero while one is served
	warned time.Time
}

// track is an http.Server's ConnState.
func (cs *connections) track(c net.Conn, state http.ConnState) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	_, known := cs.open[c]
	switch {
	case state == http.StateNew:
		cs.open[c] = time.Now()
		if len(cs.open) > cs.limit {
			cs.closeIdlest()
		}
	case known && state == http.StateIdle:
		cs.open[c] = time.Now()
	case known && state == http.StateActive:
		cs.open[c] = time.Time{}
	default:
		delete(cs.open, c)
	}
}

// closeIdlest closes the connection that has waited longest, so that leaked ones do not keep a health probe out. If all others
// are being served, that is the newest.
func (cs *connections) closeIdlest() {
	var idlest net.Conn
	for c, since := range cs.open {
		if !since.IsZero() && (idlest == nil || since.Before(cs.open[idlest])) {
			idlest = c
		}
	}
	delete(cs.open, idlest)

	if time.Since(cs.warned) > time.Minute {
		cs.warned = time.Now()
		cs.log.Warn("closed a connection to the admin port: too many connections", "remote", idlest.RemoteAddr().String(), "limit", cs.limit)
	}
	if secured, ok := idlest.(*tls.Conn); ok {
		idlest = secured.NetConn() // TLS's close message could block
	}
	idlest.Close()
}
