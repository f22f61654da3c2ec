package configs

import (
	"fmt"
	"slices"
	"strings"
)

// Shared returns the settings that should be the same on all nodes, as KEY=VALUE with a line break
// between them. Each may differ while it is changed node by node. It leaves out those that have no
// effect on this node. docs/reference/shared-settings.md says what a difference means.
func (c Config) Shared() string {
	paths := sharedByAll
	if !c.Node.Witness {
		paths = slices.Concat(paths, sharedByBrokerNodes)
		if c.Backup.To != "" {
			paths = slices.Concat(paths, sharedByUploaders)
		}
	}
	var lines []string
	for _, path := range paths {
		lines = append(lines, fmt.Sprintf("%s=%v", path, knownKeys().byPath[path].in(&c).Interface()))
	}
	return strings.Join(lines, "\n")
}

var (
	sharedByAll = []string{"raft.heartbeat_timeout", "raft.election_timeout", "raft.leader_lease_timeout", "raft.excuse_at_limit", "raft.reap_after",
		"replication.factor", "recovery.replace", "groups.offsets_retention", "transactions.max_ids"}
	sharedByBrokerNodes = []string{"raft.max_entry_bytes", "topics.auto_create_topics_enable", "topics.num_partitions", "topics.max_message_bytes",
		"transactions.enabled", "reads", "ssl.client_auth"}
	sharedByUploaders = []string{"backup.interval", "backup.keep"}
)
