package consumers

import (
	"math"

	"lockstep/fsm/partlog"
)

// skippedEpochs is how far a recovery raises generations and group epochs. The lost entries may have begun later ones, and a
// member of the consumer protocol keeps its id when it joins again, so only the epoch fences its earlier requests.
const skippedEpochs = 1 << 15

// Recover prepares the groups for partitions that have lost their newest records, after a lost quorum. resume returns the offset
// at which a consumer continues, if it was at the given one.
//
// The lost entries may have assigned partitions in another way, so all members are removed, and must join again.
func (s *State) Recover(env Env, resume func(tp partlog.TP, offset int64) int64) {
	for _, g := range s.Groups {
		g.moveOffsets(resume)
		if g.HasMembers() {
			g.LastMemberMs = env.ClockMs // offsets expire from the time when the last member left
		}
		g.removeMembers()
	}
	s.index.changed.Reset()
}

func (g *Group) moveOffsets(resume func(partlog.TP, int64) int64) {
	for tp, o := range g.Offsets {
		o.Offset = resume(tp, o.Offset)
		g.Offsets[tp] = o
	}

	for topic, shared := range g.Shared {
		for partition, start := range shared.Starts {
			start.Offset = resume(partlog.TP{Topic: topic, Partition: partition}, start.Offset)
			shared.Starts[partition] = start
		}
	}
}

func (g *Group) removeMembers() {
	if old := g.Generation; old != nil {
		roster, _ := old.Roster() // it was checked when it was stored; without it the group only loses its protocol type
		g.Generation = &Generation{Number: skipEpochs(old.Number), roster: appendRoster(nil, &Roster{ProtocolType: roster.ProtocolType})}
	}
	if old := g.Members; old != nil {
		epoch := skipEpochs(old.GroupEpoch)
		g.Members = &ModernMembers{GroupEpoch: epoch, AssignmentEpoch: epoch, Topology: old.Topology, members: make(map[string]encodedMember)}
	}
}

func skipEpochs(epoch int32) int32 {
	if epoch > math.MaxInt32/2 { // leave the group room for its own rebalances
		return epoch
	}
	return epoch + skippedEpochs
}
