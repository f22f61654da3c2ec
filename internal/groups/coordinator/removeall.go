package coordinator

import (
	"maps"
	"slices"
)

// RemoveAllMembers removes the members of a group, as if their sessions had expired. They lose their positions, and cannot commit
// them. done is called once, with true if the removal is committed.
func (c *Coordinator) RemoveAllMembers(name string, done func(committed bool)) {
	onCommit := func() { done(true) }
	onClose := func() { done(false) }
	c.withGroup(name, func(g *group) {
		switch {
		case g == nil || !g.hasMembers():
			onCommit()
		case g.modern.size() > 0:
			c.removeModernMembers(g, slices.Collect(maps.Keys(g.modern.members)), onCommit, onClose)
		default:
			c.removeClassicMembers(g)
			c.whenIdle(name, func(*group) { onCommit() }, onClose)
		}
	}, onClose)
}

// removeClassicMembers proposes a generation without members.
func (c *Coordinator) removeClassicMembers(g *group) {
	for _, m := range slices.Clone(g.memberList) {
		c.logRemoval(g, m.ID, "a topic of the group is being restored")
		g.removeID(m.ID)
	}
	g.purgeRemoved()
	g.state = preparingRebalance
	g.syncTimer.stop()
	c.completeJoinPhase(g)
}
