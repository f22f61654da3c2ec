package server

import (
	"errors"

	"lockstep/internal/sys/watch"
)

// errRefusing is the cause while a Refusal holds. Clients try another node after a closed connection, whereas they take a
// denial as final.
var errRefusing = errors.New("this node serves no client")

// Refusal reports whether the node serves no client now. The channel is closed when that may have changed.
type Refusal func() (bool, <-chan struct{})

func (r Refusal) holds() bool {
	refuses, _ := r()
	return refuses
}

// disconnectRefused ends all connections whenever the node begins to refuse clients, until the server ends.
func (s *Server) disconnectRefused(r Refusal) {
	for refuses := range watch.Changes(s.stopCtx, r) {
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
