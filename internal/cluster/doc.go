// Package cluster is the parent of the packages that track the state of the other nodes and act on it. Together they do the work of
// Kafka's controller.
//
// Raft elects leaders, but knows nothing about brokers. Each node therefore sends its peers an announcement several times a second,
// with its broker's health, the groups that it leads, and how far it has applied each log. Announcements are not replicated, and
// they expire. Durable decisions are committed to the catalog, the metadata in Raft group 0.
//
//   - Package announce defines the announcement, and package monitor exchanges it with the peers.
//   - Package clientview builds the Metadata that clients see.
//   - Package fitness decides from announcements which node may lead.
//   - Package controller transfers leadership, changes membership, and opens and closes partitions.
//   - Package safety counts complete replicas, and package status reports to operators.
//   - Package divergence compares the nodes' state machines, and repairs one that differs.
//   - Package logrescue saves records from the Raft logs before an operator accepts their loss.
//   - Packages statesize and diskspace enforce the limits on memory and disk space.
//   - Package topicdefaults computes the same default topic configs on all nodes.
//   - Package lasthour records throughput and latency for the status page.
//
// This folder may import broker, fsm, kafkaconfig, kafkawire, proxy, raft, replica, sys, transport.
package cluster

// Rules on imports, which treetest checks:
//   - internal/cluster/fitness must not import lockstep: fitness is pure: it is given what nodes announce, and the time.
//   - internal/cluster/monitor, internal/cluster/clientview, internal/cluster/announce outside tests must not import
//     lockstep/internal/cluster/controller: monitor reports changes through an interface of its own.
//   - internal/cluster/monitor, internal/cluster/clientview, internal/cluster/announce outside tests must not import
//     lockstep/internal/cluster/status: monitor knows the other nodes, and none of its users.
