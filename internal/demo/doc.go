// Package demo runs three nodes with embedded brokers as child processes, and kills one on request.
//
// This folder may import admin, cluster, kafkawire, node, ops, sys.
package demo

// Rules on imports, which treetest checks:
//   - internal/demo/drill must not import lockstep except lockstep/internal/demo/drill, lockstep/internal/ops/kafkaclient,
//     lockstep/internal/testkit/testaddr: drill is a client like any other: it takes no package's word.
//   - internal/demo/embedded outside tests must not import lockstep, github.com/hashicorp/raft* except
//     lockstep/internal/demo/embedded, lockstep/internal/demo/child, lockstep/kafkawire, lockstep/internal/sys/watch: the embedded
//     broker stands for a foreign process.
//   - * except internal/demo/embedded, internal/testkit/brokertest outside tests must not import
//     github.com/twmb/franz-go/pkg/kfake: only internal/demo/embedded and tests run the fake broker.
