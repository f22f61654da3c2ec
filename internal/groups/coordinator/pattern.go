package coordinator

import (
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
)

const (
	// matchRefreshInterval is how often a member's pattern is matched again even if no topic has changed. The result depends on the
	// member's permissions, and the coordinator is not told when those change.
	matchRefreshInterval = 10 * time.Second
	patternCacheSize     = 128
)

// Matches are the topics that a member's pattern matches. The caller removes those that the member may not read.
type Matches struct {
	Topics  []string // sorted
	version uint64   // the Topics.Version that was matched
}

// MatchPattern sets h.Matches if patternToMatch returns a pattern. For an invalid pattern it responds with an error, and returns false.
func (c *Coordinator) MatchPattern(h *ModernHeartbeat) bool {
	topics, pattern := c.patternToMatch(h)
	if pattern == "" {
		return true
	}
	var err error
	if h.Matches, err = topics.matchPattern(pattern); err != nil {
		// A long pattern must not push the reason out of the message.
		h.refuse(refusalf(kerr.InvalidRegularExpression, "SubscribedTopicRegex `%.200s` is not a valid regular expression: %v.",
			pattern, err))
		return false
	}
	return true
}

// patternToMatch returns the pattern in the heartbeat, if there is one. Otherwise it returns the member's stored pattern if the topics
// have changed or matchRefreshInterval has passed, unless the member is leaving. It returns "" if nothing needs matching.
func (c *Coordinator) patternToMatch(h *ModernHeartbeat) (*Topics, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	topics := c.latestTopics()
	if h.SubscribedTopicRegex != nil {
		return topics, *h.SubscribedTopicRegex
	}
	if g := c.groups[h.Group]; g != nil && g.modern.size() > 0 && h.MemberEpoch >= joinEpoch {
		m := g.modern.members[h.MemberID]
		if m != nil && (m.matchedVersion != topics.Version || time.Since(m.matchedAt) > matchRefreshInterval) {
			return topics, m.Pattern
		}
	}
	return topics, ""
}

// matchPattern returns the topics whose whole names match. The caller may change the result.
func (t *Topics) matchPattern(pattern string) (*Matches, error) {
	names, known := t.patterns.get(pattern)
	if !known {
		re, err := kafkawire.CompilePattern(pattern)
		if err != nil {
			return nil, err
		}
		for name := range t.ByName {
			if re.MatchString(name) {
				names = append(names, name)
			}
		}
		slices.Sort(names)
		t.patterns.put(pattern, names)
	}
	return &Matches{Topics: slices.Clone(names), version: t.Version}, nil
}

// patternCache caches matches before authorization. It has its own lock, because patterns are matched without the coordinator's lock.
type patternCache struct {
	mu      sync.Mutex
	matches map[string][]string
}

func (p *patternCache) get(pattern string) (names []string, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	names, known = p.matches[pattern]
	return names, known
}

func (p *patternCache) put(pattern string, names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.matches == nil {
		p.matches = make(map[string][]string)
	}
	for other := range p.matches { // evict an arbitrary entry
		if len(p.matches) < patternCacheSize {
			break
		}
		delete(p.matches, other)
	}
	p.matches[pattern] = names
}
