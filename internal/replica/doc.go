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

// Rules on imports, which treetest checks:
//   - internal/replica/apply must not import github.com/hashicorp/raft*: apply reads entries through an interface of its own.
//   - internal/replica/apply must not import lockstep/proxy: apply comes after the commit and knows no clients.
//   - internal/replica/apply/*/*.go must not import lockstep/internal/replica/apply except lockstep/internal/replica/apply/backlog,
//     lockstep/internal/replica/apply/logindex, lockstep/internal/replica/apply/spool, lockstep/internal/replica/apply/store,
//     lockstep/internal/replica/apply/topics: the applier's parts know no lanes.
//   - internal/replica/repair must not import github.com/hashicorp/raft*: repair compares logs with the state machine's hashes and
//     reads no Raft log.
//   - internal/replica/repair must not import lockstep/proxy: repair serves the applier, not clients.
//   - internal/replica/repair must not import lockstep/internal/replica/apply: repair sees the applier's lanes through interfaces
//     of its own.
//   - internal/replica/rebuild must not import lockstep/internal/replica/apply except lockstep/internal/replica/apply/notes,
//     lockstep/internal/replica/apply/store, lockstep/internal/replica/apply/topics: rebuild sees the applier's lanes through
//     repair.Replica.
//   - internal/replica/foreigntopics must not import lockstep except lockstep/internal/replica/foreigntopics,
//     lockstep/internal/kafkaconfig, lockstep/internal/testkit/samples, lockstep/internal/broker, lockstep/fsm, lockstep/kafkawire,
//     lockstep/internal/sys/progress, lockstep/internal/replica/offsetgap: foreigntopics reads the broker, and asks the applier
//     through an interface of its own.
//   - internal/replica/replicastate must not import lockstep, time except lockstep/fsm: replicastate is pure: it is given what a
//     node has.
