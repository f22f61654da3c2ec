package standalone

import (
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/fsm/consumers"
	"lockstep/kafkawire"
)

// shard has the groups that share a turn. All its maps are by the group's name on the broker.
type shard struct {
	groups map[string]*groupCopy
	due    time.Time
	// unsettled has the groups that the next turn reads. No other group needs a check or a commit before settledUntil.
	unsettled    map[string]bool
	settledUntil time.Time
	// withOthers has the groups for which groupCopy.hasOthers is set.
	withOthers map[string]bool
	// notes has the groups that need an operator's attention. It is nil before the shard's first turn.
	notes map[string]groupNote
}

func newShard(due time.Time) shard {
	return shard{groups: make(map[string]*groupCopy), due: due, unsettled: make(map[string]bool), withOthers: make(map[string]bool)}
}

func shardOf(group string) int { return int(maphash.String(seed, group) % shards) }

// changedGroups returns the groups that have changed since a cursor. If complete is false, it returns all groups that exist.
func changedGroups(s *consumers.State, seen *changes.Cursor) (names []string, complete bool) {
	if names, complete = s.ChangedGroups(seen); !complete {
		names = slices.Collect(maps.Keys(s.Groups))
	}
	return names, complete
}

// follow marks the groups that their shard's next turn must read, because their offsets or their topics have changed.
func (c *groupsCopy) follow(node Node) {
	version := node.TopicsVersion()
	topics, topicsComplete := c.replicas.update()

	var groupsComplete bool
	node.ReadCatalog(func(g *fsm.Group) {
		state := g.Catalog.Consumers
		var names []string
		names, groupsComplete = changedGroups(state, &c.seen)
		for _, name := range names {
			c.noteChange(name, state.Groups[name] != nil)
		}
		for _, topic := range topics {
			for _, name := range state.GroupsOfTopic(topic) {
				onBroker := kafkawire.AsText(name)
				c.shards[shardOf(onBroker)].checkAgain(onBroker)
			}
		}
	})

	topicsChanged := version != c.version || len(topics) > 0
	c.version = version
	for i := range c.shards {
		s := &c.shards[i]
		if !topicsComplete || !groupsComplete {
			s.readAll(!topicsComplete)
		}
		if topicsChanged {
			s.checkUnindexed()
		}
	}
}

// noteChange gives a group of the catalog a turn. A deleted group needs one only if the broker may have it.
func (c *groupsCopy) noteChange(name string, exists bool) {
	onBroker := kafkawire.AsText(name)
	s := &c.shards[shardOf(onBroker)]
	if exists {
		s.add(onBroker, name)
	}
	if s.groups[onBroker] != nil {
		s.unsettled[onBroker] = true
	}
}

func (s *shard) add(onBroker, name string) {
	c := s.groups[onBroker]
	if c == nil {
		c = new(groupCopy)
		s.groups[onBroker] = c
	}
	if name != onBroker && !slices.Contains(c.aliases, name) {
		c.aliases = append(c.aliases, name)
	}
}

// checkAgain lets a group be read back from the broker, which deletes a topic's offsets together with the topic.
func (s *shard) checkAgain(name string) {
	if c := s.groups[name]; c != nil {
		c.topicChanged = true
		s.unsettled[name] = true
	}
}

func (s *shard) readAll(check bool) {
	for name := range s.groups {
		s.unsettled[name] = true
		if check {
			s.checkAgain(name)
		}
	}
}

// checkUnindexed is for the groups whose topics consumers.State.GroupsOfTopic does not know. The broker has offsets of some groups in
// partitions that this node may serve by now. A share group has no committed offsets, and is always unsettled.
func (s *shard) checkUnindexed() {
	for name := range s.withOthers {
		s.checkAgain(name)
	}
	for name := range s.unsettled {
		if s.groups[name].isShare {
			s.checkAgain(name)
		}
	}
}

// addOverdue marks the groups whose offsets must be committed again, and as many groups as a turn can read back. It compares only
// times, and only when one of them has come.
func (s *shard) addOverdue(refreshAfter time.Duration) {
	now := time.Now()
	if now.Before(s.settledUntil) {
		return
	}

	s.settledUntil = now.Add(checkEvery)
	var unchecked []string
	for name, c := range s.groups {
		switch {
		case s.unsettled[name]:
		case now.Sub(c.written) >= refreshAfter:
			s.unsettled[name] = true
		case c.mayHaveChanged():
			unchecked = append(unchecked, name)
		default:
			s.lookBy(c.nextLook(refreshAfter))
		}
	}

	if len(unchecked) > checkedGroups {
		slices.SortFunc(unchecked, func(a, b string) int { return s.groups[a].checked.Compare(s.groups[b].checked) })
		unchecked = unchecked[:checkedGroups]
		s.lookBy(now)
	}
	for _, name := range unchecked {
		s.unsettled[name] = true
	}
}

func (s *shard) lookBy(t time.Time) {
	if t.Before(s.settledUntil) {
		s.settledUntil = t
	}
}

// note keeps the outcome of a group's turn.
func (c *groupsCopy) note(g *group) {
	s := &c.shards[shardOf(g.name)]
	delete(s.notes, g.name)
	if n := c.noteAbout(g); n.Group != (Group{}) {
		s.notes[g.name] = n
	}
	delete(s.withOthers, g.name)
	if g.copy.hasOthers {
		s.withOthers[g.name] = true
	}
	g.copy.isShare = g.isShare

	switch {
	case !g.inCatalog && g.copy.isEmpty():
		delete(s.groups, g.name)
		delete(s.unsettled, g.name)
	case g.isSettled():
		delete(s.unsettled, g.name)
		s.lookBy(g.copy.nextLook(c.refreshAfter))
	}
}

// isSettled reports whether a group needs no turn until it changes. A share group's positions are not in the catalog. No journal has
// the end of the broker's log either, which may be unknown for a moment.
func (g *group) isSettled() bool {
	if g.isShare || g.isLowered || g.isUnserved() {
		return false
	}
	return !g.copy.mayHaveChanged()
}
