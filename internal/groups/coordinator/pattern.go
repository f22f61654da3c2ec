package coordinator

import (
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
)

const (
	// matchAgainAfter is how long a member keeps its matches while no topic changes. They depend on its permissions,
	// and nothing tells the coordinator when those change.
	matchAgainAfter = 10 * time.Second
	// rememberedPatterns is the capacity of the pattern cache.
	rememberedPatterns = 128
)

// Matches are the topics that a member's pattern matches. The caller removes those that the
// member may not read.
type Matches struct {
	Topics  []string // sorted
	version uint64   // of the catalog's topics
}

// Match finds the topics that the member's pattern matches, if that is necessary. If the pattern is invalid, it
// responds with an error and returns false.
func (c *Coordinator) Match(h *EpochHeartbeat) bool {
	topics, pattern := c.patternToMatch(h)
	if pattern == "" {
		return true
	}
	var err error
	if h.Matches, err = topics.matches(pattern); err != nil {
		// A long pattern must not push the reason out of the message.
		h.refuse(refused(kerr.InvalidRegularExpression, "SubscribedTopicRegex `%.200s` is not a valid regular expression: %v.", pattern, err))
		return false
	}
	return true
}

// patternToMatch returns a pattern that the member sends now. Otherwise it returns the stored
// pattern of a member that stays, if the catalog's topics have changed or its matches are old.
// It returns "" if nothing is to be matched.
func (c *Coordinator) patternToMatch(h *EpochHeartbeat) (*Topics, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	topics := c.latestTopics()
	if h.SubscribedTopicRegex != nil {
		return topics, *h.SubscribedTopicRegex
	}
	if g := c.groups[h.Group]; g != nil && g.epochs.size() > 0 && h.MemberEpoch >= epochJoins {
		if m := g.epochs.members[h.MemberID]; m != nil && (m.matched != topics.Version || time.Since(m.matchedAt) > matchAgainAfter) {
			return topics, m.Pattern
		}
	}
	return topics, ""
}

// matches returns the topics whose whole names match. The caller may change the result.
func (t *Topics) matches(pattern string) (*Matches, error) {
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

// patternCache caches each pattern's matches, before authorization. It has its own lock: matching runs outside the coordinator's.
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
		if len(p.matches) < rememberedPatterns {
			break
		}
		delete(p.matches, other)
	}
	p.matches[pattern] = names
}
