package standalone

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
)

// groupConfigs is a broker that does not know the config "new".
type groupConfigs struct {
	has      map[string]map[string]string
	requests int
}

func (b *groupConfigs) GroupConfigs(context.Context) (map[string]map[string]string, error) {
	b.requests++
	return maps.Clone(b.has), nil
}

func (b *groupConfigs) ReplaceGroupConfig(_ context.Context, group string, config map[string]string) error {
	b.requests++
	switch {
	case config["new"] != "":
		return broker.ErrUnsupported
	case len(config) == 0:
		delete(b.has, group)
	default:
		b.has[group] = config
	}
	return nil
}

func TestTheBrokerFollowsTheConfigsOfGroups(t *testing.T) {
	node := &rig{catalog: fsm.NewGroup(fsm.CatalogGroup)}
	b := &groupConfigs{has: map[string]map[string]string{"never-adopted": {"k": "1"}, "queue": {"k": "2"}}}
	var c configsCopy
	expect := func(want string) {
		t.Helper()
		c.write(t.Context(), node, b)
		if got := fmt.Sprint(b.has); got != want || c.err != nil {
			t.Fatalf("the broker has %s, want %s: %v", got, want, c.err)
		}

		before := b.requests
		c.write(t.Context(), node, b)
		if b.requests != before {
			t.Errorf("%d requests were sent without a change", b.requests-before)
		}
	}

	groups := node.catalog.Catalog.Consumers
	groups.Configs["a"] = map[string]string{"k": "3"}
	groups.Configs["b"] = map[string]string{"new": "4"}
	groups.Groups["queue"] = &consumers.Group{Shared: consumers.SharedTopics{}}
	expect("map[a:map[k:3] never-adopted:map[k:1]]")
	if !slices.Equal(c.unsupported, []string{"b"}) {
		t.Errorf("unsupported are %v", c.unsupported)
	}

	delete(groups.Configs, "a")
	expect("map[never-adopted:map[k:1]]")
}
