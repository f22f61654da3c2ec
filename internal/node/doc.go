// Package node is the running node: it creates the components from the configuration, connects them, and starts and stops them in
// order.
//
// This folder may import admin, adopt, backup, broker, cluster, configs, floating, fsm, groups, kafkaconfig, kafkawire, proxy,
// raft, replica, requests, security, segment, sys, transactions, transport.
package node

// Rules on imports, which treetest checks:
//   - internal/node must not import lockstep/internal/ops: a node runs no command's code: move what both need below the node.
