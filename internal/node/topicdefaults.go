package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/adopt/protections"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/transport"
)

// newTopicDefaults returns the part that compares the brokers' defaults for topics.
func newTopicDefaults(cfg configs.Config, b *localBroker, n *raftnode.Node, log hclog.Logger) *topicdefaults.Defaults {
	return exchangeDefaults(topicdefaults.New, n, log, topicdefaults.Config{
		Self:             cfg.Node.ID,
		DisablesDeletion: func() bool { return !cfg.Topics.DeleteTopicEnable || b.disablesDeletion() },
		HasLogins:        cfg.ClientsLogIn(),
		OffsetsRetention: cfg.Groups.OffsetsRetention,
		Ask:              b.checkedTopicDefaults,
		AskDynamic:       b.DynamicDefaults,
		Alter:            b.AlterDefaults,
		RefusedCodecs:    b.refusedCodecs,
		Up: func() (bool, <-chan struct{}) {
			changed := b.health.Changed()
			return b.health.State().Up, changed
		},
	})
}

// offsetsRetention returns how long this node lets committed offsets be kept, or 0 while that is unknown.
func offsetsRetention(cfg configs.Groups, d *topicdefaults.Defaults) time.Duration {
	return cmp.Or(cfg.OffsetsRetention, d.State().OffsetsRetention)
}

// catalogDefaults implements topicdefaults.Catalog.
type catalogDefaults struct{ n *Node }

func (c catalogDefaults) Read() (d fsm.Defaults, changed <-chan struct{}) {
	catalog := c.n.raft.Catalog()
	_, changed = catalog.CatalogChanged().Changed()
	catalog.Read(func(g *fsm.Group) { d = g.Catalog.Defaults })
	return d, changed
}

func (c catalogDefaults) Current(ctx context.Context) error {
	return c.n.parts.Requests.CatalogCurrent(ctx)
}

func (c catalogDefaults) Leads() bool { return c.n.raft.Catalog().Leading.Get() != nil }

func (c catalogDefaults) KeepsBans() (keeps bool) {
	c.n.raft.Catalog().Read(func(g *fsm.Group) { keeps = g.Catalog.FeatureLevel >= fsm.BansLevel })
	return keeps
}

func (c catalogDefaults) Replace(ctx context.Context, d fsm.Defaults) error {
	r, err := c.n.parts.Requests.Submit(ctx, fsm.CatalogGroup, fsm.KindReplaceDefaults, fsm.ReplaceDefaults{Defaults: d})
	switch {
	case r.Verdict != fsm.Rejected:
		return err
	case r.Code == fsm.CodeStaleRevision:
		return topicdefaults.ErrStale
	}
	return &broker.CodeError{Code: r.Code, Message: r.Message}
}

func (n *Node) topicFindings() []finding.Finding { return n.topics.Findings() }

// exchangeDefaults creates a topicdefaults.Defaults, and connects it to its peers on the other nodes.
func exchangeDefaults(create func(topicdefaults.Config) *topicdefaults.Defaults, n *raftnode.Node, log hclog.Logger, cfg topicdefaults.Config) *topicdefaults.Defaults {
	cfg.Nodes = n.Peers
	cfg.Witness = n.Witness
	cfg.Logger = log.Named("settings")
	cfg.Call = func(ctx context.Context, node int32, payload []byte) ([]byte, error) {
		return n.Call(ctx, node, transport.MethodTopicDefaults, payload)
	}
	d := create(cfg)
	n.Handle(transport.MethodTopicDefaults, func(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
		return d.HandleCall(ctx, from.NodeID, payload)
	})
	return d
}

// passTopicDefaults passes changed defaults to the topic keeper until ctx ends.
func passTopicDefaults(ctx context.Context, d *topicdefaults.Defaults, keeper *topics.Keeper) {
	for s := range watch.Changes(ctx, d.Changed) {
		if s.Complete {
			keeper.SetDefaults(s.Own, s.Merged)
		}
	}
}

// brokerSettings gives the proxy access to the brokers' settings.
type brokerSettings struct {
	defaults *topicdefaults.Defaults
	keeper   *topics.Keeper
	fixed    map[string]proxy.Override
	watch    *protections.Watch
}

// TopicDefaults implements proxy.BrokerSettings.
func (b brokerSettings) TopicDefaults() (all, own map[string]string) {
	s := b.defaults.State()
	return s.Merged, s.Own
}

// RefusedCodecs implements proxy.BrokerSettings.
func (b brokerSettings) RefusedCodecs() kafkawire.Codecs { return b.defaults.State().RefusedCodecs }

// MayDeleteTopics implements proxy.BrokerSettings.
func (b brokerSettings) MayDeleteTopics(ctx context.Context) (bool, error) {
	return b.defaults.MayDeleteTopics(ctx)
}

// Compacted implements proxy.BrokerSettings.
func (b brokerSettings) Compacted(topic uint64) bool { return b.keeper.MayHaveFillers(topic) }

// Altered implements proxy.BrokerSettings.
func (b brokerSettings) Altered() { b.defaults.Refresh() }

// AlterDefaults implements proxy.BrokerSettings.
func (b brokerSettings) AlterDefaults(ctx context.Context, replace bool, settings []proxy.SettingEdit) error {
	c := broker.SettingsChange{Replace: replace}
	for _, s := range settings {
		c.Settings = append(c.Settings, broker.SettingEdit(s))
	}
	err := b.defaults.Alter(ctx, c)
	var refused *broker.CodeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &refused):
		return &proxy.KafkaError{Code: refused.Code, Message: err.Error()}
	}
	return &proxy.KafkaError{Code: kerr.BrokerNotAvailable.Code, Message: err.Error()}
}
