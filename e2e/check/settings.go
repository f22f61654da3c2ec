package check

import (
	"fmt"
	"time"
)

// Settings are those of a topic that decide what is deleted from its log.
type Settings struct {
	Delete     bool          `json:"delete,omitempty"`  // in cleanup.policy
	Compact    bool          `json:"compact,omitempty"` // in cleanup.policy
	Age        time.Duration `json:"age,omitempty"`     // retention.ms; 0: no limit
	Bytes      int           `json:"bytes,omitempty"`   // retention.bytes; 0: no limit
	Tombstones time.Duration `json:"tombstones,omitempty"`
}

// Configs returns the settings by Kafka's names.
func (s Settings) Configs() map[string]string {
	limit := func(n int64) string {
		if n == 0 {
			n = -1
		}
		return fmt.Sprint(n)
	}
	policy := "delete"
	switch {
	case s.Compact && s.Delete:
		policy = "compact,delete"
	case s.Compact:
		policy = "compact"
	}
	return map[string]string{"cleanup.policy": policy, "retention.ms": limit(s.Age.Milliseconds()),
		"retention.bytes": limit(int64(s.Bytes)), "delete.retention.ms": fmt.Sprint(s.Tombstones.Milliseconds())}
}

// change is one request to set a topic's settings. They may be in effect from the request on,
// whatever its response, until a change is acknowledged that was requested after that response.
type change struct {
	Settings
	number     int
	responded  bool
	acked      bool
	replaces   []*change
	replaced   bool
	replacedAt time.Duration
}

// until returns the last moment, up to now, at which the settings may have been in effect.
func (ch *change) until(now time.Duration) time.Duration {
	if ch.replaced {
		return ch.replacedAt
	}
	return now
}

// changes are those of one topic, oldest first.
type changes []*change

func (c *Checker) alter(e Event) {
	if e.Settings == nil {
		c.r.doubt("change %d of %s has no settings", e.Seq, e.Topic)
		return
	}
	ch := &change{Settings: *e.Settings, number: e.Seq}
	for _, old := range c.changes[e.Topic] {
		if old.responded && !old.replaced {
			ch.replaces = append(ch.replaces, old)
		}
	}
	c.changes[e.Topic] = append(c.changes[e.Topic], ch)
}

func (c *Checker) altered(e Event) {
	for _, ch := range c.changes[e.Topic] {
		if ch.number != e.Seq {
			continue
		}
		if ch.responded, ch.acked = true, e.Kind == Altered; !ch.acked {
			return
		}
		c.r.Counts.Deletion.Changes++
		for _, old := range ch.replaces {
			old.replaced, old.replacedAt = true, old.until(e.At)
		}
		return
	}
	c.r.doubt("change %d of %s has an outcome and was never requested", e.Seq, e.Topic)
}

// certain returns the settings that are in effect, if no others may be.
func (all changes) certain() (s Settings, ok bool) {
	for _, ch := range all {
		if ch.replaced {
			continue
		}
		if ok || !ch.acked {
			return Settings{}, false
		}
		s, ok = ch.Settings, true
	}
	return s, ok
}
