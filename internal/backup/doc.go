// Package backup writes the continuous backup. One node, the uploader, stores a point every few seconds: a copy of the
// catalog, and the batches since the last point. A generation is a full copy and the points that follow it.
//
// Nothing in the cluster waits for it. The records wait on the brokers, so a store that hangs costs no memory and holds
// up no producer. Two uploaders at once do no harm.
//
// An uploader trusts the store, and the catalog's notes of what should be there; not its own memory.
//
// This folder may import adopt, broker, cluster, configs, fsm, groups, kafkaconfig, kafkawire, raft, replica, security,
// sys, transport.
package backup
