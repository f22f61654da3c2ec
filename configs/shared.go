package configs

import (
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strings"
)

// Shared returns the settings that should be the same on all nodes, as KEY=VALUE with a line break
// between them. Each may differ while it is changed node by node. It leaves out those that have no
// effect on this node. docs/operating/configuration.md says what a difference means.
// members are addresses that the keyword cluster of allowed_clients admits.
func (c Config) Shared(members ...netip.Addr) string {
	paths := sharedByAll
	if c.Groups.OffsetsRetention != 0 { // otherwise the brokers decide
		paths = slices.Concat(paths, []string{"groups.offsets_retention"})
	}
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
	if !c.Node.Witness {
		lines = append(lines, c.sharedListeners(members)...)
		lines = append(lines, c.sharedFloating(), "ssl.crl_file="+map[bool]string{true: "set", false: "not set"}[c.SSL.CRLFile != ""])
	}
	return strings.Join(lines, "\n")
}

// sharedListeners returns the listeners' names and protocols, and whom each admits. Addresses are each node's own,
// and neither order nor spelling makes a difference.
func (c Config) sharedListeners(members []netip.Addr) []string {
	var listeners, allowed []string
	for _, l := range c.Listeners {
		listeners = append(listeners, l.Name+":"+l.SecurityProtocol())

		who, limited := c.AllowedAt(l.Name)
		if !limited {
			continue
		}
		// In a container a node may be unable to resolve its own machine, so init lists that address on this node alone.
		who.Networks = slices.DeleteFunc(who.Networks, func(n netip.Prefix) bool {
			return who.Cluster && n.IsSingleIP() && slices.Contains(members, n.Addr())
		})
		for entry := range strings.SplitSeq(who.String(), ", ") {
			allowed = append(allowed, l.Name+":"+entry)
		}
	}
	return []string{"listeners=" + sortedSet(listeners), "allowed_clients=" + sortedSet(allowed)}
}

// maxSharedEntries bounds a list in Shared, which nodes send each other four times a second.
const maxSharedEntries = 16

// sortedSet lists distinct entries. A checksum stands for those beyond maxSharedEntries.
func sortedSet(entries []string) string {
	entries = slices.Compact(slices.Sorted(slices.Values(entries)))
	if len(entries) <= maxSharedEntries {
		return fmt.Sprint(entries)
	}

	rest := entries[maxSharedEntries:]
	return fmt.Sprintf("%v and %d more with checksum %08x", entries[:maxSharedEntries], len(rest), crc32.ChecksumIEEE(fmt.Append(nil, rest)))
}

var (
	sharedByAll = []string{"raft.heartbeat_timeout", "raft.election_timeout", "raft.leader_lease_timeout", "raft.excuse_at_limit", "raft.reap_after",
		"replication.factor", "recovery.replace", "transactions.max_ids"}
	sharedByBrokerNodes = []string{"raft.max_entry_bytes", "topics.auto_create_topics_enable", "topics.delete_topic_enable", "topics.num_partitions",
		"topics.max_message_bytes", "transactions.enabled", "reads", "acknowledge", "ssl.client_auth"}
	sharedByUploaders = []string{"backup.interval", "backup.keep"}
)
