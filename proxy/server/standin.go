package server

import (
	"errors"

	"lockstep/proxy"
)

// At another node's floating address, a client takes this node for that one. Most requests are served as at any address.

var errTicketOfAnother = errors.New("the client's Kerberos ticket would be for another node")

// atWrongAddress reports whether a batch must not be proposed although this node leads its partition. One without idempotence
// never is: the client drops this connection as soon as it learns that the other node is gone, and sends what was in flight again.
func (p *produceState) atWrongAddress(topic *proxy.Topic, partition int32, records []byte) bool {
	if p.acks == 0 || !p.r.StandsIn() {
		return false
	}

	_, idempotent := refusedBatch(topic, partition, records)
	return !idempotent || p.r.MustMove()
}
