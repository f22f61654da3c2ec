// Package backup writes the continuous backup to the store, a directory or a bucket. Every few seconds one node, the uploader,
// stores a restore point ("point"): the catalog (the cluster's replicated metadata), and the batches since the previous point.
// Each point is one object of the store, and names the previous point as its parent. It is complete if the backup has every
// partition up to its log end offset. A generation is a full copy of the cluster's records, and the points that follow that copy.
//
// # Invariants
//
//   - The cluster never waits for the backup. Records are read back from the brokers, so a store that hangs uses no memory and
//     blocks no producer.
//   - A point is consistent across Raft groups, because the catalog is copied after the log start offsets and before the log end
//     offsets are read. Every record that a consumer offset or a committed transaction refers to lies between those offsets.
//   - Only replicas that serve clients are read, so no truncation removes what is stored. Their batches must match the committed
//     hash. Ranges that were compacted, or copied without their transactions, are verified only by their checksums.
//   - No object name is written twice, so two concurrent uploaders are harmless.
//   - A folder of the store holds one history. A recovered or cloned cluster takes a new folder before it writes (fork.go).
//   - A generation is deleted only after backup.keep, and after its successor has been verified by reading it back from the store.
//
// # The uploader
//
// The uploader is the node with the lowest id that has backup.to set and whose broker is up. If a node cannot use the store for
// 20 s, it announces this, and the other nodes are preferred from then on.
//
// The uploader works in rounds, each of which reads the cluster's state and stores it. It resumes from the store, never from its
// own memory. It lists the cluster's folder when it becomes the uploader, after a failed round, when another node has written,
// and every hour. It reads the cluster's state after the listing, so that this state is never older than the cluster's objects.
//
// The listing is checked against the notes: the backup's bookkeeping in the catalog, which the uploader replaces by
// compare-and-swap after each round (notes.go). They tell this cluster's objects from a clone's, and name the objects whose loss
// no later object would reveal. Points are taken even if the notes cannot be written. A damaged generation gets new points until
// the next generation has a complete point, but these new points are not reported as complete.
//
// # Taking a point
//
// A round stores a point at its end, and also whenever the object reaches 4 MiB. Memory use thus does not depend on the backlog, and a full
// copy can be resumed. To hide the store's latency, up to five objects are in flight, but a complete point waits for all earlier ones.
//
// A round reads for up to 10 s, beginning with the topics that have the smallest backlog, so a large copy does not delay the
// points of other topics. A read that finishes a partition extends the time by four times its own duration, so that thousands of
// active partitions still give complete points. Topics whose records are deleted within moments are read first (purges.go).
// Compacted partitions need more care (compaction.go).
//
// # Checking the store
//
// The maintainer (maintainer.go) verifies and deletes generations in its own goroutine, and continues while no point can be stored.
//
// Each round checks that the store still has the first and the last object of the generation. Each hour, and at lockstep backup
// now, the uploader lists its folder, checks that no object is missing, and retries damaged objects. It stores no point during a
// listing, and lists less often if listings would take over a twentieth of its time. A listing takes 100 to 150 bytes of memory
// for each object, outside limits.memory_budget. Listing a million objects takes 50 s if the store is 50 ms away.
//
// With the defaults, the daily verification takes up to 60,480 GET requests plus 256 for each GiB, and twice that once a week.
// The other checks take up to 29,000 GET requests of one byte a day. A compacted partition whose copy takes more than half of
// delete.retention.ms is read a second time, and no point is stored during that read.
//
// Verification starts again when the uploader restarts or another node takes over. Each daily verification (a pass) rereads as
// much as backup.bytes_per_second allows in 20 hours. In a larger generation, damage that occurs after an object's first reading
// may be found days later, or only by lockstep backup verify.
//
// This folder may import adopt, broker, cluster, configs, fsm, groups, kafkaconfig, kafkawire, proxy, raft, replica, security,
// segment, sys, transport.
package backup

// Rules on imports, which treetest checks:
//   - internal/backup/format, internal/backup/store, internal/backup/archive must not import lockstep except
//     lockstep/internal/backup, lockstep/internal/security/keyfile, lockstep/internal/sys/durable, lockstep/internal/sys/smallfile,
//     lockstep/internal/testkit/storetest, lockstep/e2e/harness/stores, lockstep/configs, lockstep/internal/kafkaconfig,
//     lockstep/kafkawire: a backup is read without a cluster, and its format must not follow the state machine's.
