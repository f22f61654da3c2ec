// Package transactionapi serves the requests about producers and their transactions. As in Kafka, a request's version says
// whether it belongs to the first transaction protocol or to the second (KIP-890).
//
// The leader of the catalog coordinates all transactions (internal/transactions). Other nodes return NOT_COORDINATOR, and the
// client looks for the coordinator again. The local broker only authorizes the client.
package transactionapi

import (
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// Handlers returns the handler of each API by its key.
func Handlers() map[kmsg.Key]client.Handler {
	return map[kmsg.Key]client.Handler{
		kmsg.AddOffsetsToTxn:      client.Handle(addOffsetsToTxn),
		kmsg.AddPartitionsToTxn:   client.Handle(addPartitionsToTxn),
		kmsg.DescribeProducers:    client.Handle(describeProducers),
		kmsg.DescribeTransactions: client.Handle(describeTransactions),
		kmsg.EndTxn:               client.Handle(endTxn),
		kmsg.InitProducerID:       client.Handle(initProducerID),
		kmsg.ListTransactions:     client.Handle(listTransactions),
		kmsg.TxnOffsetCommit:      client.Handle(txnOffsetCommit),
	}
}

// NewOrigin creates a connection's identity (see proxy.Origin). Call it before reading from the connection.
func NewOrigin(t proxy.Transactions) proxy.Origin {
	return proxy.Origin{Connection: 1 + rand.Uint64N(math.MaxInt64), Accepted: t.CatalogIndex()}
}

// catalogTimeout bounds the wait for the catalog.
const catalogTimeout = 10 * time.Second

func producer(r *client.Request, id string, producerID int64, epoch int16) proxy.TransactionalProducer {
	return proxy.TransactionalProducer{ID: id, Producer: producerID, Epoch: epoch, From: r.Origin}
}

// mayWrite returns the error of a client that may not use a transactional id, or 0.
func mayWrite(r *client.Request, id string) int16 {
	code := r.May().WriteTransaction(r.Context, id).Code(kerr.CoordinatorNotAvailable)
	if code == 0 && !client.ValidTransactionalID(id) {
		return kerr.InvalidRequest.Code
	}
	if code == 0 {
		r.Producer.NoteID(id)
	}
	return code
}

// errConnectAgain closes a connection whose transactional requests the coordinator no longer accepts.
var errConnectAgain = errors.New("the client must connect to its transaction's coordinator again")

// reply sends the coordinator's response; code is its top-level error. After NOT_COORDINATOR the connection is closed,
// because its requests may be ignored from then on (proxy.Origin).
func reply(r *client.Request, code int16, respond func() kmsg.Response) {
	r.Guard(r.API, func() {
		if code == kerr.NotCoordinator.Code {
			r.Stop(errConnectAgain) // before the response, for which the next request waits
		}
		r.Reply(respond())
	})
}

// fencedSince maps PRODUCER_FENCED to INVALID_PRODUCER_EPOCH for requests older than version.
func fencedSince(r *client.Request, version, code int16) int16 {
	if code == kerr.ProducerFenced.Code && r.Version < version {
		return kerr.InvalidProducerEpoch.Code
	}
	return code
}

// replyCode returns the callback of a request whose response has the same code everywhere.
func replyCode(r *client.Request, req kmsg.Request) func(code int16) {
	const fenced = 2 // AddPartitionsToTxn, AddOffsetsToTxn and EndTxn
	return func(code int16) {
		reply(r, code, func() kmsg.Response { return client.CodeResponse(req, fencedSince(r, fenced, code)) })
	}
}

// replyToAdd is replyCode for a request that may begin a transaction. If transactions are unavailable, it logs the reason,
// because the response has no message field.
func replyToAdd(r *client.Request, req kmsg.Request) func(code int16) {
	why := r.Cluster.View().NoTransactions
	respond := replyCode(r, req)
	return func(code int16) {
		if why != "" && code == kerr.InvalidTxnState.Code {
			r.RefuseTransactions(why)
		}
		respond(code)
	}
}
