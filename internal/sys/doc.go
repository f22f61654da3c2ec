// Package sys holds small helpers: watch (waiting for changes), stall (timeouts), lookup (dialing while DNS fails),
// lifecycle (starting and stopping in order), coalesce (many callers share one request or fsync), persistent (a map that is cheap to copy),
// durable, smallfile, boltfile and acl (files), quorum (majorities), shell (quoting),
// logqueue, progress and words (output, rates and estimates), finding (what status reports),
// advice (risky operator instructions), maxprocs (GOMAXPROCS), timerslack (fewer wake-ups) and tracemark (marks in
// an execution trace). failpoint and poison are test hooks that do nothing without their build tag.
//
// This folder may import no other.
package sys
