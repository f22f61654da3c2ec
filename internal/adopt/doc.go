// Package adopt migrates brokers into and out of a cluster: it adopts the topics that they held before Lockstep, and hands
// offsets and configs back to them when Lockstep is removed.
//
// This folder may import broker, cluster, fsm, kafkaconfig, proxy, raft, replica, security, sys, transport.
package adopt
