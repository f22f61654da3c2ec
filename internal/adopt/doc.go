// Package adopt connects a cluster with brokers that lived without it: it takes over the topics that they
// held before Lockstep, and prepares them for the time after it.
//
// This folder may import broker, cluster, fsm, kafkaconfig, proxy, raft, replica, security, sys, transport.
package adopt
