// Package sys holds small helpers: watch (waiting for changes), stall (timeouts), lookup (dialing while DNS fails),
// lifecycle (starting and stopping in order), coalesce (many callers share one request or fsync), persistent (a map that is cheap to copy),
// durable, smallfile, boltfile and acl (files), quorum (majorities), shell (quoting),
// logqueue, progress and words (output, rates and estimates), finding (what status reports),
// advice (risky operator instructions), maxprocs (GOMAXPROCS), timerslack (fewer wake-ups) and tracemark (marks in
// an execution trace). failpoint and poison are test hooks that do nothing without their build tag.
//
// This folder may import no other.
package sys

// Rules on imports, which treetest checks:
//   - internal/sys/progress must not import lockstep except lockstep/internal/sys/progress: progress is a leaf that every command
//     may use.
//   - internal/sys/watch must not import lockstep except lockstep/internal/sys/watch: watch is a leaf that every package may use.
//   - * must not import github.com/KimMachineGun/automemlimit except github.com/KimMachineGun/automemlimit/memlimit: importing it
//     sets the collector's limit, which cmd/lockstep derives from the budget: use its package memlimit.
//   - * must not import github.com/coreos/go-systemd except github.com/coreos/go-systemd/v22: only raft-wal needs this old version:
//     use go-systemd/v22.
