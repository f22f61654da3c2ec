package raftnode

// OnGrowth registers f, which is called after each entry that may have enlarged the state, with an estimate of the added bytes; see
// fsm.Group.Growth. f must not block.
func (g *Group) OnGrowth(f func(bytes int)) { g.machine.changes.onGrowth.Store(&f) }

func (c *changes) noteGrowth(bytes int) {
	if f := c.onGrowth.Load(); f != nil && bytes > 0 {
		(*f)(bytes)
	}
}
