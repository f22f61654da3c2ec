// Package groups holds what serves Kafka's groups. coordinator manages the members of consumer groups and share groups,
// and with coordinator/streams those of streams groups. sharepartition hands out a partition's records to share
// consumers, and deadletter writes their dead letters. offsetslog shows the committed offsets as __consumer_offsets.
//
// This folder may import broker, cluster, fsm, kafkaconfig, kafkawire, proxy, raft, replica, sys, transport.
package groups

// Rules on imports, which treetest checks:
//   - internal/groups/coordinator must not import lockstep except lockstep/internal/groups/coordinator,
//     lockstep/internal/kafkaconfig/groupconfig, lockstep/internal/sys/finding, lockstep/fsm, lockstep/kafkawire: coordinator
//     judges members and commits through an interface of its own.
//   - internal/groups/coordinator must not import github.com/hashicorp/raft*: coordinator commits through an interface of its own.
//   - internal/groups/coordinator must not import net: coordinator is handed decoded requests.
