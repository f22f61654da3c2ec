// Package sys holds small helpers that import no other folder: watch waits, durable and boltfile write files,
// logqueue and progress print, advice words risky next steps, and maxprocs chooses the number of cores. failpoint,
// mutant and poison are hooks that do nothing unless a test's build tag is set.
//
// This folder may import no other.
package sys
