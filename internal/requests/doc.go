// Package requests carries out the requests of clients. It proposes them to Raft, waits until they are committed and
// visible (the local broker has them), and reads what is committed. For a Produce, see produce.go. For the rule
// that lets a Fetch be served from memory, see tails.go.
//
// This folder may import broker, cluster, fsm, groups, kafkaconfig, kafkawire, proxy, raft, replica, security, sys,
// transport.
package requests

// Rules on imports, which treetest checks:
//   - internal/requests outside tests must not import lockstep/internal/cluster/controller: the controller follows the catalog, not
//     the requests of clients.
