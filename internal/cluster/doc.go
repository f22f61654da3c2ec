// Package cluster holds what a node knows of the others, and does about it. monitor exchanges the nodes' announcements,
// fitness decides from them who may lead, controller moves leaders and members, and status reports to operators.
// safety counts the complete replicas for both. logrescue saves what the Raft logs have of a loss.
// statesize and diskspace watch limits, and topicdefaults keeps the brokers' defaults equal.
// divergence compares the nodes' state machines, and repairs one that differs.
// lasthour records throughput and latency for the status page.
//
// This folder may import broker, fsm, kafkaconfig, kafkawire, proxy, raft, replica, sys, transport.
package cluster
