// Package kafkawire reads and writes the parts of the Kafka protocol that franz-go's kmsg lacks: frames
// with limits, request and response headers, the served APIs and versions, a view of one
// record batch, the checks before a batch is replicated, and edits of Fetch messages without a copy.
//
// Every length from a client or a broker is checked before memory is allocated for it, and
// no input causes a panic. The functions may be called from any
// goroutine. The caller may not change a slice during the call. If a result aliases an
// argument, the function's comment says so.
//
// This package is not a public API. Only Lockstep uses it, and any release may change it.
package kafkawire

// Rules on imports, which treetest checks:
//   - kafkawire must not import lockstep except lockstep/kafkawire: kafkawire is a leaf: it knows bytes, not the packages that use
//     them.
//   - kafkawire must not import github.com/hashicorp/raft*: kafkawire knows no replication.
//   - kafkawire must not import net: kafkawire works on readers and byte slices, not on connections.
