package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/finding"
)

// largeTopics tracks the topics that allow larger batches than the node takes. Every announcement asks for them, so it reads only the
// topics that have changed.
type largeTopics struct {
	mu        sync.Mutex // guards what follows
	seen      changes.Cursor
	limit     configs.Size
	byDefault string
	names     map[uint64]string
	first     string // the lowest of the names; empty if it must be computed again
}

// warnings names the topics that allow more than the limit. byDefault is the brokers' message.max.bytes.
func (l *largeTopics) warnings(c *fsm.Catalog, limit batchLimit, byDefault string) []finding.Finding {
	l.mu.Lock()
	defer l.mu.Unlock()

	ids, complete := c.ChangedTopics(&l.seen)
	if !complete || limit.bytes != l.limit || byDefault != l.byDefault {
		l.limit = limit.bytes
		l.byDefault = byDefault
		l.names = make(map[uint64]string)
		l.first = ""
		ids = slices.Collect(maps.Keys(c.Topics))
	}
	for _, id := range ids {
		l.update(id, c.Topics[id])
	}
	if len(l.names) == 0 {
		return nil
	}

	if l.first == "" {
		l.first = slices.Min(slices.Collect(maps.Values(l.names)))
	}
	which := l.first
	if len(l.names) > 1 {
		which += fmt.Sprintf(" and %d more", len(l.names)-1)
	}
	return []finding.Finding{finding.New(finding.LimitNear, "batches above %d bytes are refused, although max.message.bytes of topic %s allows them", limit.bytes, which).
		WithNext("%s; or lower that config", limit.advice).WithPage("docs/reference/init.md#size-limits")}
}

// update takes nil for a topic that is gone.
func (l *largeTopics) update(id uint64, t *fsm.CatalogTopic) {
	if l.isLarge(t) {
		l.names[id] = t.Name
		l.first = min(l.first, t.Name)
		return
	}
	if l.names[id] == l.first {
		l.first = ""
	}
	delete(l.names, id)
}

func (l *largeTopics) isLarge(t *fsm.CatalogTopic) bool {
	if t == nil || t.State == fsm.TopicDeleting {
		return false
	}
	allowed, err := strconv.Atoi(strings.TrimSpace(cmp.Or(t.Config[kafkaconfig.MaxMessageBytes], l.byDefault)))
	return err == nil && configs.Size(allowed) > l.limit
}
