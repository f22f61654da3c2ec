package coordinator

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// One DeleteGroups may name any number of consumer groups that do not exist. Those cost no entries in the Raft log.

// isUnknown reports whether a group that is not in memory is also absent from the catalog, with no commit in flight to create it.
func (c *Coordinator) isUnknown(name string) bool {
	return c.toolCommits.Load() == 0 && !c.log.HasGroup(name)
}

// respondUnknown responds with GROUP_ID_NOT_FOUND after a quorum check, because a deposed coordinator may miss new groups.
func (c *Coordinator) respondUnknown(done func(code int16)) {
	if c.unknown = append(c.unknown, done); len(c.unknown) == 1 {
		c.confirmUnknown()
	}
}

// confirmUnknown makes one quorum check for all waiting requests. Later requests wait for the next check.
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
