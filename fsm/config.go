package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// A topic's settings are changed in the catalog. A change replaces all of them, and only if
// they still have the revision that the proposer saw: otherwise two changes at the same
// time could undo each other. Then the catalog's leader proposes the settings to the
// topic's groups. In each group they take effect at their entry in the group's log.

// CodeStaleRevision is the code of an AlterTopicConfig or a LogStart whose proposer saw older settings.
// No client ever sees it.
const CodeStaleRevision = -1001

// Config sets a topic's settings in a group. Settings that are not newer change nothing.
type Config struct {
	CatalogIndex uint64            `json:"level"` // the catalog version that the proposer read
	Topic        uint64            `json:"topic"`
	Name         string            `json:"name"`
	Revision     uint64            `json:"revision"`
	Config       map[string]string `json:"config,omitempty"`
	Pause        *Pause            `json:"pause,omitempty"`
}

// AlterTopicConfig replaces all settings of a topic.
type AlterTopicConfig struct {
	Topic    uint64            `json:"topic"`
	Revision uint64            `json:"revision"` // of the settings that the proposer saw
	Config   map[string]string `json:"config,omitempty"`
}

// TopicConfigured records that every group of a topic has the settings of a revision.
type TopicConfigured struct {
	Topic    uint64 `json:"topic"`
	Revision uint64 `json:"revision"`
}

// config stores new settings in the topic's Open. The result has that Open if the settings
// are newer than the group's.
func (g *Group) config(a *Config) Result {
	if a.CatalogIndex < g.CatalogIndex {
		return rejected(CodeStaleCatalog, "older than the catalog this group has seen")
	}
	g.CatalogIndex = a.CatalogIndex
	old := g.Topics[a.Topic]
	if old == nil || old.Revision >= a.Revision {
		return Result{}
	}
	o := *old
	o.Config = a.Config
	o.Pause = a.Pause
	o.Revision = a.Revision
	g.Topics[a.Topic] = &o
	return Result{Open: &o}
}

func (c *Catalog) alterTopicConfig(a *AlterTopicConfig) (Result, bool) {
	t := c.Topics[a.Topic]
	switch {
	case t == nil || t.State == TopicDeleting:
		return rejected(kerr.UnknownTopicOrPartition.Code, "no such topic"), false
	case t.Revision != a.Revision:
		return rejected(CodeStaleRevision, "the topic's settings are at revision %d, not %d", t.Revision, a.Revision), false
	}
	c.edit(t, func(t *CatalogTopic) {
		t.Config = a.Config
		t.Revision++
	})
	return Result{Topic: t.ID}, true
}

func (c *Catalog) topicConfigured(a *TopicConfigured) (Result, bool) {
	t := c.Topics[a.Topic]
	if t == nil || a.Revision <= t.Configured || a.Revision > t.Revision {
		return Result{}, false
	}
	c.edit(t, func(t *CatalogTopic) { t.Configured = a.Revision })
	return Result{}, true
}
