// Package e2e tests the program from outside. README.md explains how to run the tests.
package e2e

// Rules on imports, which treetest checks:
//   - e2e except e2e/protocol/groupsides_test.go, e2e/brokertransactions_test.go, e2e/settingstable_test.go, e2e/unknown_test.go,
//     e2e/protocol/certain_test.go, e2e/bench/bareraft, e2e/segmentfiles, e2e/extremeconfigs_test.go must not import lockstep,
//     github.com/hashicorp/raft* except lockstep/e2e, lockstep/internal/testkit/mutant, lockstep/internal/testkit/testcert: e2e
//     tests the binary from outside and shares none of its code.
//
// The exempt files compare one part of the product with a real Kafka, without a node around it: the group coordinator, the broker's
// client, the tables of settings and configs, the check of a batch, and the writer of segment files. bareraft measures Raft alone.
