package consumers

import (
	"math"
	"slices"

	"lockstep/fsm/partlog"
)

// skippedEpochs is how far a recovery raises generations and group epochs. The lost entries may have begun later ones, and a
// member of the consumer protocol keeps its id when it joins again, so only the epoch fences its earlier requests.
const skippedEpochs = 1 << 15

// PrecedesRecovery reports whether a generation that a client names is so far behind its group's that a recovery lies between
// them. The client's generation may be a little later than the one from which the recovery counted.
func PrecedesRecovery(named, current int32) bool {
	return named > 0 && current-named >= skippedEpochs/2
}

// Recover prepares the groups for partitions that have lost their newest records, after a lost quorum. end returns the log end
// offset of a partition, and whether that is known.
//
// A consumer whose position is beyond the log end would skip the new records that get those offsets. So Recover lowers such
// committed offsets to the log end, and removes all members, which then join again and continue at the committed offsets.
func (s *State) Recover(env Env, end func(partlog.TP) (int64, bool)) {
	for _, g := range s.Groups {
		g.lowerOffsets(end)
		if g.HasMembers() {
			g.LastMemberMs = env.ClockMs // offsets expire from the time when the last member left
		}
		if env.RemovedClients {
			g.noteRemovedClients()
		}
		g.removeMembers()
	}
}

func (g *Group) lowerOffsets(end func(partlog.TP) (int64, bool)) {
	for tp, o := range g.Offsets {
		if last, known := end(tp); known && o.Offset > last {
			o.Offset = last
			g.Offsets[tp] = o
		}
	}

	for topic, shared := range g.Shared {
		for partition, start := range shared.Starts {
			if last, known := end(partlog.TP{Topic: topic, Partition: partition}); known && start.Offset > last {
				start.Offset = last
				shared.Starts[partition] = start
			}
		}
	}
}

// noteRemovedClients remembers the clients of the members that use the classic protocol, in which a commit may name no member.
func (g *Group) noteRemovedClients() {
	if g.Generation != nil {
		roster, _ := g.Generation.Roster() // it was checked when it was stored, as were the members below
		for _, m := range roster.Members {
			g.removed = append(g.removed, clientKey(m.ClientID, m.ClientHost))
		}
	}
	if g.Members != nil {
		members, _ := g.Members.All()
		for _, m := range members {
			if m.Classic != nil {
				g.removed = append(g.removed, clientKey(m.ClientID, m.ClientHost))
			}
		}
	}
	slices.Sort(g.removed)
	g.removed = slices.Compact(g.removed)
}

func clientKey(id, host string) string { return host + " " + id }

// MayPredateRecovery reports whether a commit that names no member may carry positions from before a recovery. That is so if the
// recovery has removed a member with this client id and host, nobody has joined since, and the commit moves an offset forward.
//
// An empty group accepts such commits, because tools send them. But aiokafka also sends one before it joins again, and would then
// skip the new records that have got the offsets of lost ones. g may be nil.
func (g *Group) MayPredateRecovery(clientID, host string, offsets []OffsetToCommit) bool {
	if g == nil || len(g.removed) == 0 || !slices.Contains(g.removed, clientKey(clientID, host)) {
		return false
	}
	return slices.ContainsFunc(offsets, func(o OffsetToCommit) bool { return o.Offset > g.Offsets[o.TP].Offset })
}

func (g *Group) removeMembers() {
	if old := g.Generation; old != nil {
		roster, _ := old.Roster() // it was checked when it was stored; without it the group only loses its protocol type
		g.Generation = &Generation{Number: skipEpochs(old.Number), roster: appendRoster(nil, &Roster{ProtocolType: roster.ProtocolType})}
	}
	if old := g.Members; old != nil {
		epoch := skipEpochs(old.GroupEpoch)
		g.Members = &ModernMembers{GroupMetadata: GroupMetadata{GroupEpoch: epoch, AssignmentEpoch: epoch}, Topology: old.Topology, members: make(map[string]encodedMember)}
	}
}

func skipEpochs(epoch int32) int32 {
	if epoch > math.MaxInt32/2 { // leave the group room for its own rebalances
		return epoch
	}
	return epoch + skippedEpochs
}
