package node

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/finding"
	"lockstep/proxy/topicsettings"
)

// requestHeadroom is what a request to a broker may have beside its largest batch.
const requestHeadroom = configs.MiB

// batchLimit is the largest batch that a node takes, whatever a topic allows.
type batchLimit struct {
	bytes  configs.Size
	advice string // what would raise it
}

// configuredBatchLimit returns the limit that follows from the node's own settings.
func configuredBatchLimit(cfg configs.Config) batchLimit {
	switch bytes := cfg.LargestBatch(); {
	case bytes < cfg.LargestEntry():
		return batchLimit{bytes, "raise limits.max_frame_bytes on all nodes"}
	case bytes < configs.MaxEntryBytesCeiling:
		return batchLimit{bytes, fmt.Sprintf("raise raft.max_entry_bytes on all nodes, up to %v, which may need a larger limits.memory_budget", configs.MaxEntryBytesCeiling)}
	default:
		return batchLimit{bytes, "raft.max_entry_bytes cannot be higher, so split larger records"}
	}
}

// clusterBatchLimit exceeds raft.max_entry_bytes only as far as the brokers, given by node, say that they take it. A
// committed batch that a broker refuses would stop its replica. A broker that has never reported does not count: producers
// must not fail because a node is down, and its replica continues once its limit is raised.
func clusterBatchLimit(cfg configs.Config, brokers map[int32]map[string]string) batchLimit {
	limit := configuredBatchLimit(cfg)
	lower := func(bytes configs.Size, advice string) {
		bytes = max(bytes, cfg.Raft.MaxEntryBytes)
		if bytes < limit.bytes {
			limit = batchLimit{bytes, advice}
		}
	}

	for _, id := range slices.Sorted(maps.Keys(brokers)) {
		request, err := strconv.Atoi(brokers[id][synonyms.RequestBytes])
		if err != nil {
			lower(0, fmt.Sprintf("if the broker of node %d takes larger requests, set raft.max_entry_bytes on all nodes", id))
			continue
		}
		lower(configs.Size(request)-requestHeadroom, fmt.Sprintf("raise socket.request.max.bytes on the broker of node %d", id))
	}
	return limit
}

func (n *Node) batchLimit() batchLimit {
	brokers := maps.Clone(n.topics.State().Nodes)
	delete(brokers, n.raft.Witness())
	return clusterBatchLimit(n.cfg, brokers)
}

func (n *Node) largestBatch() (bytes int, advice string) {
	limit := n.batchLimit()
	return int(limit.bytes), limit.advice
}

// batchFindings returns a source of findings, which any goroutine may call.
func (n *Node) batchFindings() func() []finding.Finding {
	var large largeTopics
	return func() (warnings []finding.Finding) {
		limit := n.batchLimit()
		settings := topicsettings.Effective{Brokers: brokerSettings{defaults: n.topics}, MaxMessageBytes: int(n.cfg.Topics.MaxMessageBytes)}
		byDefault := settings.Default(kafkaconfig.MaxMessageBytes)

		n.raft.Catalog().Read(func(g *fsm.Group) { warnings = large.warnings(g.Catalog, limit, byDefault) })
		return warnings
	}
}
