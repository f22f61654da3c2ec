package raftnode

// A state that was installed from a leader's snapshot is a copy of the leader's state, not independent evidence. If it counted when
// the nodes compare their states, a diverged leader could create a majority for its own state. The node therefore remembers the
// snapshot until package divergence has confirmed the state.

// CopiedAt returns the index of the leader's snapshot from which this node's state derives, or 0 if the state has been confirmed.
func (g *Group) CopiedAt() uint64 { return g.machine.trust.copiedAt.Load() }

// ConfirmCopy marks the state as confirmed, so that it counts in comparisons again. It does nothing if another snapshot has been
// installed since CopiedAt returned index. The group must be running.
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

// loadCopiedAt reads the stored value. Older releases did not store it, so the last snapshot that they installed counts as
// unconfirmed.
func (g *Group) loadCopiedAt(s *stores) {
	key := copiedKey
	if !s.hasMark(key) {
		key = logCutKey
	}
	g.machine.trust.copiedAt.Store(s.readMark(key))
}
