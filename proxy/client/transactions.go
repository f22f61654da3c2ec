package client

import (
	"unicode/utf8"

	"lockstep/proxy"
)

// TransactionsFor reports whether a transactional id is served. If not, why is the reason, or empty while this node
// cannot know yet. An id that the catalog has is always served, so that its transaction can end.
func (r *Request) TransactionsFor(v *proxy.View, id string) (offered bool, why string) {
	if v.Transactions || r.Transactions.HasID(id) {
		return true, ""
	}
	return false, v.NoTransactions
}

// RefuseTransactions logs why a client fails, and returns the message for it. The client should report that at once,
// and not suggest missing ACLs, as TRANSACTIONAL_ID_AUTHORIZATION_FAILED would:
//
//   - FindCoordinator from version 4 on (Java, franz-go) has room for a message, and INVALID_REQUEST, which speaks of
//     an incompatible broker, ends the attempt.
//   - librdkafka, sarama and kafkajs use earlier versions, and retry after nearly any error there. They are given a
//     node, whose InitProducerId returns INVALID_TRANSACTION_TIMEOUT, which all of them report at once.
func (r *Request) RefuseTransactions(why string) string {
	r.Warn(r.Host, "transactions", "transactions are not available: a client that wants one is refused",
		"remote", r.Remote, "listener", r.Listener, "reason", why,
		"next", "run lockstep status, or remove transactional.id (Kafka Streams: processing.guarantee=exactly_once_v2) from the client's settings")
	return "transactions are not available in this cluster: " + why
}

// ValidTransactionalID reports whether a producer may have an id. Of one that is not UTF-8 the
// broker's authorizer would see another.
func ValidTransactionalID(id string) bool { return id != "" && utf8.ValidString(id) }
