package transactionapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// Two client libraries recover from a coordinator change only if they lose a connection. Closing one is always safe: requests
// that were read get their responses, and every client reconnects.
//
// KafkaJS sends EndTxn on an old connection, which the coordinator treats as abandoned (proxy.Origin), and never retries. So a
// node that becomes the coordinator closes such connections first.
//
// librdkafka, from 2.10 on, waits without end to send TxnOffsetCommit to a node that has left Metadata. It
// looks for the coordinator again only if one of its connections changes, a second or more after it began
// to wait (confluentinc/librdkafka#5511).

const (
	// offsetsOverdue is how long librdkafka may take from AddOffsetsToTxn to TxnOffsetCommit.
	offsetsOverdue = 1250 * time.Millisecond
	// overdueElsewhere replaces offsetsOverdue on other nodes: a fallback if the coordinator has no connection to close.
	overdueElsewhere = 6 * time.Second
	lookEvery        = 250 * time.Millisecond
)

var errOffsetsOverdue = errors.New("the client has added a consumer group to its transaction, and sends no offsets")

// Reconnect closes the connections of producers that would fail or hang on them, until the context ends.
func Reconnect(ctx context.Context, cluster proxy.Cluster, conns func() []*client.Conn) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var coordinated bool
	var waits map[string]offsetsWait
	for {
		v, changed := cluster.Changed()
		if v.Coordinator == v.Self && !coordinated {
			closeOutdated(conns())
		}
		coordinated = v.Coordinator == v.Self
		select {
		case <-changed:
		case <-tick.C:
			waits = closeOverdue(conns(), waits, coordinated)
		case <-ctx.Done():
			return
		}
	}
}

// closeOutdated closes transactional connections that the coordinator treats as abandoned. It spares libraries that send their
// name: they retry a rejected request, and some would pause after losing a connection on which they only produce.
func closeOutdated(conns []*client.Conn) {
	for _, c := range conns {
		if id, library := c.Producer.Get(); id != "" && library == client.Unnamed && !c.Transactions.Counts(id, c.Origin) {
			c.Stop(errConnectAgain)
		}
	}
}

// offsetsWait tracks a transaction that has had AddOffsetsToTxn but no TxnOffsetCommit yet.
type offsetsWait struct {
	transaction uint64
	since       time.Time
	patience    time.Duration // doubles with each connection that is closed
}

// closeOverdue closes a connection of each librdkafka producer whose TxnOffsetCommit is overdue, and returns the updated waits by
// transactional id. It closes only one, preferably the coordinator connection: librdkafka needs another for the lookup.
func closeOverdue(conns []*client.Conn, before map[string]offsetsWait, coordinates bool) map[string]offsetsWait {
	now := time.Now()
	waits := make(map[string]offsetsWait)
	byID := make(map[string][]*client.Conn)
	for _, c := range conns {
		if id, library := c.Producer.Get(); id != "" && library == client.Librdkafka {
			byID[id] = append(byID[id], c)
		}
	}
	for id, own := range byID {
		ts := own[0].Transactions
		transaction, lacks := ts.LacksOffsets(id)
		if !lacks {
			continue
		}
		w, known := before[id]
		if !known || w.transaction != transaction {
			w = offsetsWait{transaction, now, offsetsOverdue}
			if !coordinates {
				w.patience = overdueElsewhere
			}
		}
		if now.Sub(w.since) >= w.patience {
			w.since = now
			w.patience = 2 * w.patience
			own[max(0, slices.IndexFunc(own, func(c *client.Conn) bool { return ts.Counts(id, c.Origin) }))].Stop(errOffsetsOverdue)
		}
		waits[id] = w
	}
	return waits
}
