package server

import (
	"errors"
	"time"

	"lockstep/proxy"
)

// At another node's floating address, a client takes this node for that one. Most requests are served as at any address.

var errTicketOfAnother = errors.New("the client's Kerberos ticket would be for another node")

// standInFor is how long such a connection is served like any other. Its client has just paid for a reset, and a second error
// now would cost it a longer backoff. franz-go refreshes its metadata only once in 5 s.
const standInFor = 5 * time.Second

func (c *conn) standsIn() bool { return !c.clientState.standsIn.IsZero() }

// mustMove is client.Request.MustMove. A client that stayed would meet the other node at its return, and wait while that catches up.
func (c *conn) mustMove() bool {
	return c.standsIn() && time.Since(c.clientState.standsIn) >= standInFor
}

// atWrongAddress reports whether a batch must not be proposed although this node leads its partition. One without idempotence
// never is: the client drops this connection as soon as it learns that the other node is gone, and sends what was in flight again.
func (p *produceState) atWrongAddress(topic *proxy.Topic, partition int32, records []byte) bool {
	if p.acks == 0 || !p.r.c.standsIn() {
		return false
	}

	_, idempotent := refusedBatch(topic, partition, records)
	return !idempotent || p.r.MustMove
}
