// Package transactions serves clients' transaction requests. On the catalog's leader it is the transaction coordinator: it
// proposes the requests, aborts on timeout, and has the markers written. On a partition's leader it verifies the transaction of
// each batch.
//
// This folder may import cluster, fsm, groups, kafkaconfig, kafkawire, proxy, raft, replica, sys, transport.
package transactions
