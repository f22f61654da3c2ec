package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/topicdefaults"
)

// errOnlyLocalBroker is returned when no other node's broker was asked.
var errOnlyLocalBroker = errors.New("only this node's broker was asked")

// sameSettingsCheck reports settings that would make topics behave differently on each broker.
func sameSettingsCheck(ask func(ctx context.Context) ([]topicdefaults.Difference, error)) Check {
	return Check{"same settings", func(ctx context.Context) (out []Finding) {
		found, err := ask(ctx)
		switch {
		case errors.Is(err, errOnlyLocalBroker):
			return unknown("name the other brokers with --brokers, or run doctor again when the node runs", "%v", err)
		case err != nil:
			return unknown("run doctor again when the node and the brokers run", "the brokers' settings cannot be compared: %v", err)
		case len(found) == 0:
			return ok("the nodes' brokers have the same defaults for topics")
		}
		for _, d := range found {
			out = append(out, Finding{Severity: Warning, What: d.Broker + " differs: " + describeByNode(d.Nodes),
				Why: fmt.Sprintf("topics without a %s of their own have %s on all nodes, the most permissive of the brokers' values",
					d.Setting, cmp.Or(d.EffectiveValue, "none")),
				Next: fmt.Sprintf("set %s to one value in every broker's configuration file, or for all of them with kafka-configs --entity-type brokers --entity-default", d.Broker)})
		}
		return out
	}}
}

func describeByNode(values map[int32]string) string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(values)) {
		out = append(out, fmt.Sprintf("%s on node %d", cmp.Or(values[id], "none"), id))
	}
	return strings.Join(out, ", ")
}

// differences returns the settings that differ between the brokers. It asks the node, or the brokers if the node is down.
func (set *brokerSet) differences(ctx context.Context) ([]topicdefaults.Difference, error) {
	client, err := admin.OwnClient(set.admin)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	found, err := client.Differences(ctx, set.admin.Listen)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return set.brokerDifferences(ctx)
	}
	return found, err
}

func (set *brokerSet) brokerDifferences(ctx context.Context) ([]topicdefaults.Difference, error) {
	if len(set.others) == 0 && set.peerCount > 0 {
		return nil, errOnlyLocalBroker
	}
	own, err := set.local.TopicDefaults(ctx)
	if err != nil {
		return nil, err
	}
	defaults := map[int32]map[string]string{set.self: own}
	for id, b := range set.others {
		if defaults[id], err = b.TopicDefaults(ctx); err != nil {
			return nil, fmt.Errorf("node %d: %w", id, err)
		}
	}
	return topicdefaults.Differences(defaults), nil
}
