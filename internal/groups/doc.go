// Package groups holds what serves Kafka's groups. coordinator manages the members of consumer groups and share groups,
// and with coordinator/streams those of streams groups. sharepartition hands out a partition's records to share
// consumers, and deadletter writes their dead letters. offsetslog shows the committed offsets as __consumer_offsets.
//
// This folder may import broker, cluster, fsm, kafkaconfig, kafkawire, proxy, raft, replica, sys, transport.
package groups
