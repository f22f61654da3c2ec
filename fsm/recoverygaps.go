package fsm

import (
	"cmp"
	"slices"
)

// Clients may have seen offsets that the survivor's logs do not have. A recovery therefore reserves a gap after every log. This file
// collects what the logs know about the lost offsets, and turns the caller's decision into commands.

// SurvivingPartition is a partition that a recovery keeps.
type SurvivingPartition struct {
	TP    TP
	Topic string
	End   int64 // the log end offset
	// ReservedEnd is Partition.ReservedEnd. If it is above End, an earlier gap has not been written yet.
	ReservedEnd int64
	// Committed is the highest offset that a consumer group has committed. The lost log has probably reached it.
	Committed int64
	// LastEntryMs is the wall time at which a leader wrote the newest entry of the partition's Raft log, 0 if it is unknown.
	LastEntryMs int64
	// HasGap says that an earlier run of the recovery has reserved the gap, and that the node has not started since.
	HasGap bool
	// Growth are samples of how the log has grown, without earlier gaps. They ascend, and the last one is at the log's end.
	Growth []Growth
}

// Growth says how many offsets a partition had used by a time on its group's clock. Only differences have a meaning.
type Growth struct{ ClockMs, Offsets int64 }

// NoteLeaderEntry takes the wall time of each entry that a leader wrote, in order with NoteEntry. A recovery's entries have no time.
func (g *LoggedGroup) NoteLeaderEntry(timeMs int64) {
	g.lastEntryMs = timeMs
	g.reserved = nil
}

func (g *LoggedGroup) noteReserved(a *ReserveOffsets) {
	if g.reserved == nil {
		g.reserved = make(map[TP]bool)
	}
	for _, r := range a.Reservations {
		g.reserved[r.TP] = true
	}
}

// loggedEnd is a partition's FirstNewOffset in an earlier state of its group.
type loggedEnd struct {
	Growth
	recovery int16
}

// noteEnds remembers the log end offsets of a state. They show the rate of a partition whose records are deleted soon.
func (g *LoggedGroup) noteEnds(state *Group) {
	if g.earlierEnds == nil {
		g.earlierEnds = make(map[TP][]loggedEnd)
	}
	for tp, p := range state.Partitions {
		g.earlierEnds[tp] = append(g.earlierEnds[tp], loggedEnd{Growth{state.ClockMs, p.FirstNewOffset()}, state.Recovery})
	}
}

// growth combines the partition's spans with the earlier states.
func (g *LoggedGroup) growth(p *Partition) []Growth {
	samples := p.Growth(g.State.ClockMs)
	for _, e := range g.earlierEnds[p.TP] {
		if e.recovery == g.State.Recovery { // otherwise a gap lies between
			samples = append(samples, Growth{e.ClockMs, e.Offsets - p.FirstNewOffset()})
		}
	}
	slices.SortFunc(samples, Growth.compare)
	return samples
}

// Growth returns ascending samples from the partition's spans, without gaps. Offsets count back from the log end, which is 0.
func (p *Partition) Growth(clockMs int64) []Growth {
	samples := []Growth{{ClockMs: clockMs}}
	var later int64
	for i, s := range slices.Backward(p.Spans) {
		start := p.LogStart
		if i > 0 {
			start = p.Spans[i-1].End
		}
		if !s.Unread && !s.IsGap() {
			later += s.End - start
			samples = append(samples, Growth{s.BeganMs, -later})
		}
	}
	slices.SortFunc(samples, Growth.compare)
	return samples
}

func (a Growth) compare(b Growth) int {
	return cmp.Or(cmp.Compare(a.ClockMs, b.ClockMs), cmp.Compare(a.Offsets, b.Offsets))
}

// highestCommits returns the highest offset that any group has committed, or will start at, in each partition.
func (c *Catalog) highestCommits() map[TP]int64 {
	highest := make(map[TP]int64)
	for _, g := range c.Consumers.Groups {
		for tp, o := range g.Offsets {
			highest[tp] = max(highest[tp], o.Offset)
		}
		for topic, shared := range g.Shared {
			for partition, start := range shared.Starts {
				tp := TP{Topic: topic, Partition: partition}
				highest[tp] = max(highest[tp], start.Offset)
			}
		}
	}
	return highest
}

// notePartitions lists the partitions of a topic that the recovery keeps, once their ends are known.
func (p *RecoveryPlan) notePartitions(s survivor, t *CatalogTopic) {
	for n, end := range p.Catalog.Ends[t.ID] {
		tp := TP{Topic: t.ID, Partition: int32(n)}
		group := &s.groups[t.Groups[n]]
		kept := SurvivingPartition{TP: tp, Topic: t.Name, End: end, Committed: s.commits[tp], LastEntryMs: group.lastEntryMs, HasGap: group.reserved[tp]}
		if adopted := t.Adopted.partition(tp.Partition); adopted != nil {
			kept.ReservedEnd = adopted.ReservedEnd
		}
		if part := group.State.Partitions[tp]; part != nil {
			kept.ReservedEnd = part.ReservedEnd
			kept.Growth = group.growth(part)
		}
		p.Partitions = append(p.Partitions, kept)
	}
	p.kept[t.ID] = *t
}

// LeaveGaps makes each of the plan's Partitions reserve the offsets[tp] offsets after its End. Call it at most once.
func (p *RecoveryPlan) LeaveGaps(offsets map[TP]int64) {
	for _, part := range p.Partitions {
		if offsets[part.TP] <= 0 {
			continue
		}
		group := p.kept[part.TP.Topic].Groups[part.TP.Partition]
		p.gaps[group] = append(p.gaps[group], newReservation(part.TP, part.End, offsets[part.TP]))
	}
}

// gapCommands returns the commands that reserve the gaps of a group. The lost nodes may have written to partitions that the
// survivor's group has not opened, so it opens them first.
func (p *RecoveryPlan) gapCommands(group uint32) (commands []Command) {
	if len(p.gaps[group]) == 0 {
		return nil
	}

	state := p.groups[group].State
	var opens []Open
	for _, gap := range p.gaps[group] {
		if state.Partitions[gap.TP] != nil {
			continue
		}
		if len(opens) == 0 || opens[len(opens)-1].Topic != gap.TP.Topic {
			t := p.kept[gap.TP.Topic]
			opens = append(opens, t.Open(state.CatalogIndex, nil))
		}
		open := &opens[len(opens)-1]
		open.Partitions = append(open.Partitions, gap.TP.Partition)
	}

	for _, open := range opens {
		t := p.kept[open.Topic]
		commands = append(commands, Control(t.OpenKind(), open))
	}
	return append(commands, Control(KindReserveOffsets, ReserveOffsets{Reservations: p.gaps[group]}))
}
