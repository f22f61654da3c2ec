package server

import (
	"errors"

	"lockstep/proxy"
)

// At another node's floating address, a client takes this node for that one. Most requests are served as at any address.

var errTicketOfAnother = errors.New("the client's Kerberos ticket would be for another node")

func (c *conn) standsIn() bool {
	standsIn := c.srv.cfg.Admission.StandsIn
	return standsIn != nil && standsIn(c.raw.LocalAddr())
}

// wouldRepeat reports whether a batch must not be proposed although this node leads its partition. The client drops this
// connection as soon as it learns that the other node is gone, and sends what was in flight again.
func (p *produceState) wouldRepeat(topic *proxy.Topic, partition int32, records []byte) bool {
	if p.acks == 0 || !p.r.c.standsIn() {
		return false
	}

	_, idempotent := refusedBatch(topic, partition, records)
	return !idempotent
}
