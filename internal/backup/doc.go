// Package backup writes the continuous backup. One node, the uploader, stores a point every few seconds: the catalog, and the
// batches since the last point. A generation is a full backup and the points after it.
//
// The cluster never waits for the backup. Records are read back from the brokers, so a store that hangs uses no memory and blocks
// no producer. Two concurrent uploaders are harmless.
//
// An uploader resumes from the store, checked against the bookkeeping (notes) in the catalog, never from its own memory.
//
// Each point checks that the store still has the first and the last object of its generation. Each hour, and at lockstep backup
// now, the uploader lists its folder, checks that no object is missing, and retries damaged objects. It stores no point during a
// listing, and lists less often if listings would take over a twentieth of its time. A listing takes 100 to 150 bytes of memory
// for each object, outside limits.memory_budget. A million objects take 50 s in a store that is 50 ms away.
//
// With the defaults, the daily verification takes up to 60,480 GET requests plus 256 for each GiB, and twice that once a week.
// The other checks take up to 29,000 GET requests of one byte a day. A compacted partition whose copy takes more than half of
// delete.retention.ms is read a second time, and no point is stored during that read.
//
// This folder may import adopt, broker, cluster, configs, fsm, groups, kafkaconfig, kafkawire, raft, replica, security, segment,
// sys, transport.
package backup
