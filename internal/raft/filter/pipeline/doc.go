// Package pipeline replicates a leader's entries to all followers in parallel with the leader's own disk write (Ongaro's
// dissertation, section 10.2.1). hashicorp/raft sends an entry only after its own fsync, so a commit would take two fsyncs in
// sequence. With this package, a commit takes one fsync on the fastest majority.
//
// The pipeline sends each entry as soon as the leader begins to write it, and keeps the follower's response. When Raft later asks
// for that entry to be sent, it gets the kept response. Raft therefore never counts a copy before it is on disk, the leader's own
// included. If the leader crashes between sending and writing, its followers have an entry that it does not have. That is safe,
// because the node never leads in that term again.
//
// The commit index travels with a later entry (commitindex.go), or after raft.commit_timeout, or at once if a follower is known to
// wait for it. A follower that already has it is told again every second, and after a request to it has failed.
//
// Raft limits a request by its number of entries, not by bytes. The pipeline splits a request that exceeds MaxBytes. It also adds
// the following entries to a small request, unless raft.max_append_entries is set. After a timeout it fills requests to a quarter
// of the size, and each quick response doubles that again.
//
// Raft's replication goroutines briefly outlive their term, and may then assemble a request from the entries of two leaders. The
// caller must not send a request whose term has ended.
package pipeline
