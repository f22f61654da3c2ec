package raftnode

// A state that came from a leader's snapshot only repeats that leader's. If it counted in a comparison, a leader that has diverged
// could make itself a majority. So the node remembers the snapshot until package divergence has confirmed the state.

// CopiedAt returns the index of the leader's snapshot that this node's state stems from, or 0 if the state has been confirmed since.
func (g *Group) CopiedAt() uint64 { return g.machine.trust.copiedAt.Load() }

// ConfirmCopy lets the state count again, unless another snapshot has come since CopiedAt returned index. The group must run.
func (g *Group) ConfirmCopy(index uint64) error {
	t := &g.machine.trust
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.copiedAt.Load() != index {
		return nil
	}
	return g.setCopiedAt(g.running.Load().stores, 0)
}

// noteCopy is called before a leader's snapshot is stored.
func (g *Group) noteCopy(s *stores, index uint64) error {
	g.machine.trust.mu.Lock()
	defer g.machine.trust.mu.Unlock()
	return g.setCopiedAt(s, index)
}

// setCopiedAt is called with trust.mu held.
func (g *Group) setCopiedAt(s *stores, index uint64) error {
	g.machine.trust.copiedAt.Store(index)
	return s.guard.Write("note where the state came from", func() error { return s.disk.marks.stable.SetUint64([]byte(copiedKey), index) })
}

// loadCopiedAt takes the last snapshot that an older release has installed for one that is not confirmed.
func (g *Group) loadCopiedAt(s *stores) {
	key := copiedKey
	if !s.hasMark(key) {
		key = logCutKey
	}
	g.machine.trust.copiedAt.Store(s.readMark(key))
}
