package server

import (
	"errors"

	"lockstep/internal/sys/watch"
)

// errRefusing is the cause while Config.Admission.Refuses says so. Clients try another node after a closed connection, whereas they take a
// denial as final.
var errRefusing = errors.New("this node serves no client")

func neverRefuses() (bool, <-chan struct{}) { return false, nil }

// disconnectRefused ends all connections whenever the node begins to refuse clients, until the server ends.
func (s *Server) disconnectRefused() {
	for refuses := range watch.Changes(s.stopCtx, s.cfg.Admission.Refuses) {
		if refuses {
			s.killConnections()
		}
	}
}

func (s *Server) killConnections() {
	for _, c := range s.snapshot() {
		c.raw.Close() // closing TLS may wait for the client
		c.kill(errRefusing)
	}
}
