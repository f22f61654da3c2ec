package server

import "lockstep/internal/gather"

// smallProduce is the size up to which waking the node costs more than the request itself.
const smallProduce = 4 << 10

// noteGate decides whether the connection's next request may wait for a round (package gather). It
// may if this one is small, and all its batches go to one Raft group. With acks 0 it may not: if
// leadership moved meanwhile, nobody would send the batches again.
func (p *producing) noteGate(g *gather.Gate) {
	h := &p.r.c.habits
	switch {
	case !p.proposed && p.acks != 0 && len(p.r.frame) <= smallProduce:
		h.gate = g
	case h.gate != g:
		h.gate = nil
	}
	p.proposed = true
}

// peekRequest waits for the first byte of a request.
func (c *conn) peekRequest() error {
	c.habits.rounds.WaitAt(c.habits.gate)
	_, err := c.br.Peek(1)
	c.habits.rounds.WaitAt(nil)
	c.habits.gate = nil
	return err
}
