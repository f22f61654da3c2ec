package client

import (
	"unicode/utf8"

	"lockstep/proxy"
)

// TransactionsFor reports whether a transactional id is served. If not, why is the reason, or empty while this node does not know
// yet. An existing id is always served, so that its open transaction can complete.
func (r *Request) TransactionsFor(v *proxy.View, id string) (offered bool, why string) {
	if v.Transactions || r.Transactions.HasID(id) {
		return true, ""
	}
	return false, v.NoTransactions
}

// RefuseTransactions logs that transactions are unavailable, and returns the message for the client. The error must make the
// client fail at once, without suggesting missing ACLs as TRANSACTIONAL_ID_AUTHORIZATION_FAILED would:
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

// ValidTransactionalID reports whether id is non-empty UTF-8. With invalid UTF-8 the broker would authorize a different id.
func ValidTransactionalID(id string) bool { return id != "" && utf8.ValidString(id) }
