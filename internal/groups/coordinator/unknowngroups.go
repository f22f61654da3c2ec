package coordinator

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// One DeleteGroups may name any number of consumer groups that do not exist. Those cost no entries in the Raft log.

// isUnknown says whether the catalog neither has nor is about to get a consumer group that the
// coordinator does not have.
func (c *Coordinator) isUnknown(name string) bool {
	return c.toolCommits.Load() == 0 && !c.log.HasGroup(name)
}

// respondUnknown responds that there is no such consumer group. First it asks a majority, because a replaced coordinator
// does not know of new ones.
func (c *Coordinator) respondUnknown(done func(code int16)) {
	if c.unknown = append(c.unknown, done); len(c.unknown) == 1 {
		c.confirmUnknown()
	}
}

// confirmUnknown makes one quorum check for all that wait now. Those that come later need the next.
func (c *Coordinator) confirmUnknown() {
	n := len(c.unknown)
	c.log.Confirm(func(err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		code := kerr.GroupIDNotFound.Code
		if err != nil {
			code = kerr.NotCoordinator.Code
		}
		for _, done := range c.unknown[:n] {
			done(code)
		}
		if c.unknown = slices.Clone(c.unknown[n:]); len(c.unknown) > 0 {
			c.confirmUnknown()
		}
	})
}
