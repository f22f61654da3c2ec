// Package proposer batches a Raft group's commands into log entries, and reports the outcome of each command. The batches of one
// partition are proposed in the order of their arrival.
//
// A leader can lose its leadership after it has appended an entry. The proposer then learns the outcome from the log: the entry was
// committed if and only if the entry that is applied at its index has the same term. A caller therefore learns that its command was
// committed, that it certainly was not, or that the outcome is unknown.
//
// # When a batch waits
//
// An idle group proposes immediately. There is no fixed delay like a producer's linger.ms, because it would slow down producers on
// machines with time to spare. A batch waits only for these reasons:
//
//  1. An earlier command of the same partition is not acknowledged yet. Small batches wait and are merged meanwhile.
//     A full merged batch does not wait, up to five commands in flight. A batch that cannot be merged never waits for this reason,
//     and no batch does during a leadership transfer.
//  2. An entry is in flight and the queue does not fill another one, or too many entries are in flight.
//  3. The batch is large. Large batches get half of the available bytes, so that small batches can pass them.
//  4. The previous entry had many small batches. The next entry waits up to 10 ms for the broker to store them, and then up to 30
//     ms while other threads need the CPU. Under heavy transactional load, every entry is followed by the wait for the CPU, so that
//     transactions share entries and broker requests.
//  5. A Raft log is full (Config.LogFull). Only control commands pass, because they may free space.
//
// # Merging
//
// A broker's cost is per batch, so consecutive small batches of a partition become one batch without a producer id. The command
// keeps each part's producer and sequence numbers, 18 bytes per part, and the state machine checks every part as if it had come
// alone. Parts must have the same codec or none, and timestamps within 12 hours. The merged batch stays within 256 KiB,
// max.message.bytes and segment.bytes. A single batch is proposed unchanged.
//
// If every broker rejects a merged batch, all its producers get a retriable error, and so do the batches that are still queued. The
// partition then merges nothing for a minute, so that the invalid batch is retried alone.
//
// # Rejected optimizations
//
//   - A second small entry in flight costs more fsyncs, and does not lower the median latency.
//   - Smaller or larger entries, more batches in flight and less garbage collection do not speed up large batches.
//   - Waiting longer while a node is down would let that node catch up sooner. However, producers with few records in flight would
//     be slower for the whole outage.
//   - Leaving small requests in their sockets until the next entry gains less than 10 %. The wait for a busy CPU gains a quarter to
//     a third with 64 producers, and nothing for single records.
package proposer
