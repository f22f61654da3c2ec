package transactionapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// Two libraries go on after a change of the coordinator only if they lose a connection. Closing one is always safe:
// requests that were read get their responses, and every client connects again.
//
// KafkaJS sends EndTxn on a connection that it has had for long, where it is ignored (proxy.Origin), and never repeats
// it. So a node that becomes the coordinator closes such connections first.
//
// librdkafka, from 2.10 on, waits without end to send TxnOffsetCommit to a node that has left Metadata. It
// looks for the coordinator again only if one of its connections changes, a second or more after it began
// to wait (confluentinc/librdkafka#5511).

const (
	// offsetsOverdue is how long librdkafka may take from AddOffsetsToTxn to TxnOffsetCommit.
	offsetsOverdue = 1250 * time.Millisecond
	// overdueElsewhere is that on other nodes, in case that the coordinator knows no connection of the producer.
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

// closeOutdated spares libraries that name themselves. They repeat a request that was turned down, and
// some would pause after losing a connection on which they only produce.
func closeOutdated(conns []*client.Conn) {
	for _, c := range conns {
		if id, library := c.Producer.Get(); id != "" && library == client.Unnamed && !c.Transactions.Counts(id, c.Origin) {
			c.Stop(errConnectAgain)
		}
	}
}

// offsetsWait is a transaction that lacks the offsets of a consumer group.
type offsetsWait struct {
	transaction uint64
	since       time.Time
	patience    time.Duration // doubles with each connection that is closed
}

// closeOverdue takes the waits by transactional id, and returns those that go on. It closes one connection
// at a time, the coordinator's first: librdkafka needs another one to ask on.
func closeOverdue(conns []*client.Conn, before map[string]offsetsWait, coordinates bool) map[string]offsetsWait {
	now, waits := time.Now(), make(map[string]offsetsWait)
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
			if w = (offsetsWait{transaction, now, offsetsOverdue}); !coordinates {
				w.patience = overdueElsewhere
			}
		}
		if now.Sub(w.since) >= w.patience {
			w.since, w.patience = now, 2*w.patience
			own[max(0, slices.IndexFunc(own, func(c *client.Conn) bool { return ts.Counts(id, c.Origin) }))].Stop(errOffsetsOverdue)
		}
		waits[id] = w
	}
	return waits
}
