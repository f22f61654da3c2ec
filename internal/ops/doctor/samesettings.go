package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/topicdefaults"
)

// ErrAlone is returned when no other node's broker was asked.
var ErrAlone = errors.New("only this node's broker was asked")

// SameSettingsCheck reports settings that would make topics behave differently on each broker.
func SameSettingsCheck(ask func(ctx context.Context) ([]topicdefaults.Difference, error)) Check {
	return Check{"same settings", func(ctx context.Context) (out []Finding) {
		found, err := ask(ctx)
		switch {
		case errors.Is(err, ErrAlone):
			return unknown("name the others with --brokers, or run doctor again when the node runs", "%v", err)
		case err != nil:
			return unknown("run doctor again when the node and the brokers run", "the brokers' settings cannot be compared: %v", err)
		case len(found) == 0:
			return ok("the nodes' brokers have the same defaults for topics")
		}
		for _, d := range found {
			out = append(out, Finding{Severity: Warning, What: d.Broker + " differs: " + byNode(d.Nodes),
				Why:  fmt.Sprintf("topics without a %s of their own have %s on all nodes, the value that deletes and refuses least", d.Setting, cmp.Or(d.Counts, "none")),
				Next: fmt.Sprintf("set %s to one value in every broker's configuration file, or for all of them with kafka-configs --entity-type brokers --entity-default", d.Broker)})
		}
		return out
	}}
}

func byNode(values map[int32]string) string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(values)) {
		out = append(out, fmt.Sprintf("%s on node %d", cmp.Or(values[id], "none"), id))
	}
	return strings.Join(out, ", ")
}
