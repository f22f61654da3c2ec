package server

import "errors"

// errRefusing is the cause while Config.Admission.Refuses says so. Clients try another node after a closed connection, whereas they take a
// denial as final.
var errRefusing = errors.New("this node serves no client")

func neverRefuses() (bool, <-chan struct{}) { return false, nil }

// disconnectRefused ends all connections whenever the node begins to refuse clients, until the server ends.
func (s *Server) disconnectRefused() {
	for {
		refuses, changed := s.cfg.Admission.Refuses()
		if refuses {
			s.killConnections()
		}

		select {
		case <-changed:
		case <-s.stopCtx.Done():
			return
		}
	}
}

func (s *Server) killConnections() {
	for _, c := range s.snapshot() {
		c.raw.Close() // closing TLS may wait for the client
		c.kill(errRefusing)
	}
}
