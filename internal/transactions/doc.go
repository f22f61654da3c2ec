// Package transactions carries out what clients ask about transactions. On the catalog's leader it is
// their coordinator: it proposes the requests, aborts at the timeout, and brings each outcome to the
// partitions. On a partition's leader it finds the transaction of a batch.
//
// This folder may import cluster, fsm, groups, kafkawire, proxy, raft, replica, sys, transport.
package transactions
