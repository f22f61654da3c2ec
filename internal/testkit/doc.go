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
