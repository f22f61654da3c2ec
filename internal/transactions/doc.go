// Package transactions serves clients' transaction requests. On the catalog's leader it is the transaction coordinator: it
// proposes the requests, aborts on timeout, and has the markers written. On a partition's leader it verifies the transaction of
// each batch.
//
// All durable state is in the catalog (package txnids), so the next leader continues where this one stopped. Timeouts are the
// leader's own timers, because the replicated clock does not advance without entries.
//
// A batch is verified against the coordinator's last approval, then against this node's catalog, and only then by asking the
// coordinator. After a retriable error, no later batch may overtake the producer's first one. Clients add partitions by name,
// so if a topic was deleted and created again, the coordinator adds the new partition with its first batch.
//
// For TxnOffsetCommit, the group coordinator validates the member, and the state machine validates the producer. Clients send
// that request on another connection, so its connection is tracked separately. Of two commits for one partition, the one that
// was sent later wins.
//
// This folder may import cluster, fsm, groups, kafkaconfig, kafkawire, proxy, raft, replica, sys, transport.
package transactions

// Rules on imports, which treetest checks:
//   - internal/transactions outside tests must not import lockstep/internal/cluster/controller: the controller follows the catalog,
//     not the requests of clients.
