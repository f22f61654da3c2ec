package coordinator

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/changes"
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

// matchPattern returns the topics whose whole names match. The caller may change the result. A known pattern is matched only against
// the names that have changed. No lock is held meanwhile, because a pattern may be slow.
func (t *Topics) matchPattern(pattern string) (*Matches, error) {
	m, untested, isKnown := t.cachedMatches(pattern)
	if !isKnown || len(untested) > 0 {
		re, err := kafkawire.CompilePattern(pattern)
		if err != nil {
			return nil, err
		}
		m.names = slices.Concat(m.names, slices.DeleteFunc(untested, func(name string) bool { return !re.MatchString(name) }))
		slices.Sort(m.names)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.patterns.put(pattern, m)
	return &Matches{Topics: slices.Clone(m.names), version: m.version}, nil
}

// cachedMatches returns a pattern's matches among the topics that have not changed, and the names of the other topics.
func (t *Topics) cachedMatches(pattern string) (m patternMatches, untested []string, isKnown bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, isKnown = t.patterns.matches[pattern]
	if isKnown && m.version == t.Version {
		return m, nil, true
	}

	m.version = t.Version
	changed, complete := t.changedNames.Since(&m.seen)
	if !complete {
		m.names = nil
		return m, slices.Collect(maps.Keys(t.ByName)), isKnown
	}

	slices.Sort(changed)
	m.names = slices.DeleteFunc(slices.Clone(m.names), func(name string) bool {
		_, found := slices.BinarySearch(changed, name)
		return found
	})
	for _, name := range changed {
		if _, exists := t.ByName[name]; exists {
			untested = append(untested, name)
		}
	}
	return m, untested, isKnown
}

// patternCache caches matches before authorization.
type patternCache struct {
	matches map[string]patternMatches
}

type patternMatches struct {
	names   []string       // sorted; replaced, never modified
	version uint64         // of the Topics
	seen    changes.Cursor // in Topics.changedNames, at that version
}

func (p *patternCache) put(pattern string, m patternMatches) {
	if p.matches == nil {
		p.matches = make(map[string]patternMatches)
	}
	delete(p.matches, pattern)
	for other := range p.matches { // evict an arbitrary entry
		if len(p.matches) < patternCacheSize {
			break
		}
		delete(p.matches, other)
	}
	p.matches[pattern] = m
}
