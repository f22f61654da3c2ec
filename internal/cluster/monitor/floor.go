package monitor

import (
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
)

// With a witness, no Raft log is trimmed above the floor: the lowest checkpoint of the nodes with a broker. Nodes gossip all
// checkpoints that they know, so the floor is known even while the slowest node is down.

// growthWindow is the time over which the growth of a log is averaged.
const growthWindow = time.Minute

// moveFloors passes the announced checkpoints to the Raft groups. Expired announcements count too, because a checkpoint never
// moves back.
func (m *Monitor) moveFloors() {
	groups := m.node.Groups()
	if m.node.Witness() == 0 && !slices.ContainsFunc(groups, func(g *raftnode.Group) bool { return g.Floor() != nil }) {
		return
	}
	last := m.store.lastKnown()
	_, leader := announce.AnnouncedLeader(fsm.CatalogGroup, m.Known())
	current := leader != nil && m.node.Catalog().Log().Applied().Get() >= leader.AppliedIndex
	for _, g := range groups {
		reported := make(map[int32]uint64)
		limit := g.OwnLogLimit()
		voters := g.Voters()
		for id, a := range last {
			rep := &a.Groups[g.ID]
			reported[id] = max(reported[id], rep.DurableIndex) // a node that has no floor yet reports only this index
			f := rep.Log.Floor
			if f == nil {
				continue
			}
			reported[id] = max(reported[id], f.Checkpoint)
			for other, index := range f.Checkpoints {
				reported[other] = max(reported[other], index)
			}
			if f.OwnLimitBytes > 0 && slices.Contains(voters, id) {
				limit = min(limit, f.OwnLimitBytes)
			}
		}
		g.NoteCheckpoints(reported, limit, current)
	}
}

// ownFloor returns this node's report on the floor of a group, nil if there is none.
func (m *Monitor) ownFloor(g *raftnode.Group) *announce.FloorReport {
	f := g.Floor()
	if f == nil {
		return nil
	}
	log := g.LogStatus()
	rep := &announce.FloorReport{Checkpoint: log.CheckpointIndex, OwnLimitBytes: g.OwnLogLimit(), Checkpoints: f.Checkpoints, Index: f.Index(),
		RetainedBytes: log.RetainedBytes, LimitBytes: log.LimitBytes, Full: log.Throttled}
	announced := m.Known()
	for _, id := range slices.Sorted(maps.Keys(f.Checkpoints)) {
		// If two nodes are at the floor, blame the one whose broker is down: it will not advance.
		if f.Checkpoints[id] == rep.Index && (rep.WaitsFor == 0 || announce.HasBroker(announced[rep.WaitsFor]) && !announce.HasBroker(announced[id])) {
			rep.WaitsFor = id
		}
	}
	after, span := m.own.paces[g.ID].logEnds.growth(time.Now(), log.LastIndex)
	rep.SecondsLeft = secondsUntilFull(rep, float64(g.LogBytes(after, log.LastIndex))/span.Seconds())
	return rep
}

func secondsUntilFull(f *announce.FloorReport, bytesPerSecond float64) float64 {
	switch {
	case f.Full:
		return 0
	case bytesPerSecond <= 0:
		return -1
	}
	return float64(max(f.LimitBytes-f.RetainedBytes, 0)) / bytesPerSecond
}

// growth records the log's last index. It returns the last index of growthWindow ago, or the oldest sample if the history is
// shorter, and that sample's age.
func (m *commitMarks) growth(now time.Time, end uint64) (before uint64, span time.Duration) {
	m.note(now, end)
	if before = m.appliedAt(now.Add(-growthWindow)); before > 0 || len(m.marks) == 0 {
		return before, growthWindow
	}
	return m.marks[0].applied, max(now.Sub(m.marks[0].at), time.Second)
}
