// Package backup writes the continuous backup. One node, the uploader, stores a point every few seconds: the catalog, and the
// batches since the last point. A generation is a full backup and the points after it.
//
// The cluster never waits for the backup. Records are read back from the brokers, so a store that hangs uses no memory and blocks
// no producer. Two concurrent uploaders are harmless.
//
// An uploader resumes from the store, checked against the bookkeeping (notes) in the catalog, never from its own memory.
//
// This folder may import adopt, broker, cluster, configs, fsm, groups, kafkaconfig, kafkawire, raft, replica, security, segment,
// sys, transport.
package backup
