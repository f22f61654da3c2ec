package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/sharestate"
)

// ShareLevel is the feature level from which there are share groups and group configs, and a consumer
// group may have members of both protocols.
const ShareLevel = 9

const sharesStateVersion = placesStateVersion + ShareLevel

// DeadLetterLevel is the feature level from which share-partitions keep track of dead letters.
const DeadLetterLevel = 11

const deadLettersStateVersion = placesStateVersion + DeadLetterLevel

// StateEpoch returns the position of the last applied entry, as a state epoch.
func (g *Group) StateEpoch() sharestate.StateEpoch {
	return sharestate.StateEpoch{Recovery: g.Recovery, Index: g.Index}
}

// LogOf returns a partition's log start and end offsets, and whether the partition is open in this group.
func (g *Group) LogOf(tp TP) (sharestate.Log, bool) {
	if p := g.Partitions[tp]; p != nil {
		return p.log(), true
	}
	return sharestate.Log{}, false
}

func (p *Partition) log() sharestate.Log { return sharestate.Log{Start: p.LogStart, End: p.NextOffset} }

// applySharePartition applies a share-partition command. With term 0 (Group.Apply, which tracks only logs) it rejects them all.
func (g *Group) applySharePartition(term uint64, c sharestate.Command) Result {
	log, open := g.LogOf(c.Header().TP)
	if !open || term == 0 {
		return g.notOpen(c.Header().TP)
	}
	if err := g.SharePartitions.Apply(term, log, c); err != nil {
		return rejected(kerr.NotLeaderForPartition.Code, "%v", err)
	}
	return Result{}
}

// hasShares says whether the state ends with a section for share groups.
func (g *Group) hasShares() bool {
	return len(g.SharePartitions) > 0 || g.Catalog != nil && g.Catalog.Consumers.HasShares()
}

func (g *Group) appendShares(b []byte, version byte) []byte {
	if !g.hasShares() {
		return b
	}
	b = g.SharePartitions.AppendTo(b, version >= deadLettersStateVersion)
	if g.Catalog != nil {
		b = g.Catalog.Consumers.AppendShares(b)
	}
	return b
}

func (g *Group) decodeShares(r *stateReader, version byte) {
	if r.Err != nil || version < sharesStateVersion || len(r.Rest) == 0 {
		return
	}
	g.SharePartitions.Read(&r.Reader, version >= deadLettersStateVersion, g.LogOf)
	if g.Catalog != nil {
		g.Catalog.Consumers.ReadShares(&r.Reader, g.Catalog.consumersEnv(g.ClockMs))
	}
	if !g.hasShares() {
		r.Fail("an empty section for share groups")
	}
}
