package monitor

import (
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
)

// In a cluster with a witness, no log is trimmed above the floor: the lowest checkpoint. Nodes announce all
// checkpoints that they know, so a node learns the floor from any peer, also while the lowest node is away.

// growthWindow is the time over which the growth of a log is averaged.
const growthWindow = time.Minute

// FloorReport is a node's report on the floor of a Raft group. Only clusters with a witness have one.
type FloorReport struct {
	// Checkpoint and OwnLimitBytes are the node's own.
	Checkpoint    uint64 `json:"checkpoint"`
	OwnLimitBytes int64  `json:"own_limit_bytes"`

	// Checkpoints are those of the nodes that the log waits for. Index is the lowest, of node WaitsFor.
	Checkpoints map[int32]uint64 `json:"checkpoints,omitempty"`
	Index       uint64           `json:"index"`
	WaitsFor    int32            `json:"waits_for,omitempty"`

	RetainedBytes int64 `json:"held_bytes"`  // that cannot be trimmed
	LimitBytes    int64 `json:"limit_bytes"` // the smallest of the voters
	Full          bool  `json:"full,omitempty"`
	// SecondsLeft is the time until the log is full, if the floor stays and the log grows as in the
	// last minute; -1 if it did not grow.
	SecondsLeft float64 `json:"seconds_left"`
}

// IsWitness says whether the node has no broker by design. a may be nil.
func (a *Announcement) IsWitness() bool { return a != nil && a.Broker.Witness }

// moveFloors tells the groups what the others have announced. An expired announcement counts: a
// node's log does not lose what it had.
func (c *Monitor) moveFloors() {
	groups := c.node.Groups()
	if c.node.Witness() == 0 && !slices.ContainsFunc(groups, func(g *raftnode.Group) bool { return g.Floor() != nil }) {
		return
	}
	last := c.store.lastKnown()
	_, leader := AnnouncedLeader(fsm.CatalogGroup, c.Known())
	current := leader != nil && c.node.Catalog().Log().Applied().Get() >= leader.AppliedIndex
	for _, g := range groups {
		reported, limit := make(map[int32]uint64), g.OwnLogLimit()
		voters := g.Voters()
		for id, a := range last {
			rep := &a.Groups[g.ID]
			reported[id] = max(reported[id], rep.DurableIndex) // all that an older build reports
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
func (c *Monitor) ownFloor(g *raftnode.Group) *FloorReport {
	f := g.Floor()
	if f == nil {
		return nil
	}
	log := g.LogStatus()
	rep := &FloorReport{Checkpoint: log.CheckpointIndex, OwnLimitBytes: g.OwnLogLimit(), Checkpoints: f.Checkpoints, Index: f.Index(),
		RetainedBytes: log.RetainedBytes, LimitBytes: log.LimitBytes, Full: log.Throttled}
	announced := c.Known()
	for _, id := range slices.Sorted(maps.Keys(f.Checkpoints)) {
		// Of two nodes at the floor, the one that is away will stay there.
		if f.Checkpoints[id] == rep.Index && (rep.WaitsFor == 0 || HasBroker(announced[rep.WaitsFor]) && !HasBroker(announced[id])) {
			rep.WaitsFor = id
		}
	}
	after, span := c.own.paces[g.ID].logEnds.growth(time.Now(), log.LastIndex)
	rep.SecondsLeft = rep.secondsLeft(float64(g.LogBytes(after, log.LastIndex)) / span.Seconds())
	return rep
}

func (f *FloorReport) secondsLeft(bytesPerSecond float64) float64 {
	switch {
	case f.Full:
		return 0
	case bytesPerSecond <= 0:
		return -1
	}
	return float64(max(f.LimitBytes-f.RetainedBytes, 0)) / bytesPerSecond
}

// growth notes the end of a log. It returns where the log ended growthWindow ago, or when it was first
// noted, and how long ago that is.
func (m *commitMarks) growth(now time.Time, end uint64) (before uint64, span time.Duration) {
	m.note(now, end)
	if before = m.appliedAt(now.Add(-growthWindow)); before > 0 || len(m.marks) == 0 {
		return before, growthWindow
	}
	return m.marks[0].applied, max(now.Sub(m.marks[0].at), time.Second)
}
