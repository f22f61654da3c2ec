// Package replica groups the packages that keep the local Kafka broker's logs equal to the committed Raft log.
//
// The broker is a single Kafka server that knows nothing about replication. It cannot append at a given offset or truncate a log,
// and it acknowledges writes before they are on disk. Together, these packages ensure that a record has the same offset on every
// broker, and that a replica which is known to be wrong is not served.
//
//   - apply writes each committed batch to the broker exactly once.
//   - replicastate says what a broker has of each partition, and what may be concluded from that.
//   - repair copies missing batches from another node's broker, and verifies the local broker's logs.
//   - rebuild deletes a quarantined replica, so that it is copied again.
//   - throttle limits the rate of copies, and copytime estimates their duration.
//   - saved preserves records that only the local broker has, before its replica is deleted.
//   - retention deletes records at the same offsets on all brokers.
//   - offsetgap decides how many offsets a recovery or a restore leaves unused.
//   - timesearch finds a record by its timestamp.
//   - foreigntopics reads the broker's topics that Lockstep does not replicate.
//
// This folder may import broker, fsm, kafkaconfig, kafkawire, raft, segment, sys, transport.
package replica
