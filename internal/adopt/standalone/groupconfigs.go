package standalone

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
	"lockstep/internal/sys/stall"
	"lockstep/kafkawire"
)

// configBroker is the part of broker.Admin that has the configs of groups.
type configBroker interface {
	GroupConfigs(ctx context.Context) (map[string]map[string]string, error)
	ReplaceGroupConfig(ctx context.Context, group string, config map[string]string) error
}

// configsCopy has the configs of groups as the broker has them.
type configsCopy struct {
	onBroker map[string]map[string]string // nil until the cluster has a group that needs them read
	// sent has what the broker was given, also if it does not support that.
	sent        map[string]map[string]string
	unsupported []string

	seen       changes.Cursor
	otherTypes map[string]bool // the catalog's share groups and streams groups

	checked time.Time
	err     error
}

func (c *configsCopy) isDue() bool { return time.Since(c.checked) >= period }

// write leaves the broker's configs of a consumer group that has none in the cluster, because those may never have been adopted.
func (c *configsCopy) write(ctx context.Context, node Node, b configBroker) {
	c.checked = time.Now()
	c.err = nil

	want := make(map[string]map[string]string)
	for name := range c.sent {
		want[name] = nil
	}
	node.ReadCatalog(func(g *fsm.Group) {
		c.followTypes(g.Catalog.Consumers)
		for name := range c.otherTypes {
			want[kafkawire.AsText(name)] = nil
		}
		for name, config := range g.Catalog.Consumers.Configs {
			want[kafkawire.AsText(name)] = config
		}
	})
	if len(want) == 0 {
		return
	}

	ctx, cancel := stall.WithTimeout(ctx, requestsWithin)
	defer cancel()
	if c.sent == nil {
		c.onBroker, c.err = b.GroupConfigs(ctx)
		if c.err != nil {
			return
		}
		c.sent = make(map[string]map[string]string)
	}
	for name, config := range want {
		c.err = cmp.Or(c.err, c.replace(ctx, b, name, config))
		stall.Progress(ctx)
	}
}

func (c *configsCopy) followTypes(s *consumers.State) {
	names, complete := changedGroups(s, &c.seen)
	if !complete {
		c.otherTypes = make(map[string]bool)
	}
	for _, name := range names {
		delete(c.otherTypes, name)
		if g := s.Groups[name]; g != nil && g.UpdateType() != consumers.ConsumerGroupUpdate {
			c.otherTypes[name] = true
		}
	}
}

func (c *configsCopy) replace(ctx context.Context, b configBroker, group string, config map[string]string) error {
	has, sent := c.sent[group]
	if !sent {
		has = c.onBroker[group]
	}
	if !maps.Equal(has, config) {
		err := b.ReplaceGroupConfig(ctx, group, config)
		if errors.Is(err, broker.ErrUnsupported) {
			c.unsupported = sortedOnce(append(c.unsupported, group))
		} else if err != nil {
			return err
		}
	}

	delete(c.onBroker, group)
	c.sent[group] = config
	if len(config) == 0 {
		delete(c.sent, group)
	}
	return nil
}
