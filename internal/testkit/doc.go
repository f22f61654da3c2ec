// Package testkit holds what only tests use: clustertest and simnet run a cluster in simulated time, raftwire reads the Raft
// messages on that network, raftcheck checks them against the Raft paper, slips simulates an operator's mistakes, nextsteps
// follows the advice of status, brokertest, stagingtest and weakbroker play brokers, loadedtest their files, wiretest reads frames,
// liveheap measures memory, treetest checks the tree and the manual, manualpage writes the manual's generated tables, testrun
// shows the progress of make test, mutant has the deliberate bugs that tests must find, and nightly runs the long checks.
// The product never imports it.
//
// This folder may import adopt, broker, cluster, demo, fsm, groups, kafkaconfig, kafkawire, node, proxy, raft, replica, requests,
// segment, sys, transactions.
package testkit

// Rules on imports, which treetest checks:
//   - internal/testkit/weakbroker/*.go must not import lockstep except lockstep/internal/testkit/weakbroker,
//     lockstep/internal/testkit/wiretest, lockstep/kafkawire: weakbroker stands for a foreign process.
//   - * except internal/testkit, e2e outside tests must not import lockstep/internal/testkit, lockstep/e2e: the product imports no
//     test code.
