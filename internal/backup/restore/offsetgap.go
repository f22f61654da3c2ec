package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/replica/offsetgap"
)

// A consumer may have read beyond the restore point, and keeps its position. Each partition therefore continues above
// every offset that a topic of the restored name can have used since the point. The restore only reserves these offsets; see
// fsm.ReserveOffsets.

// GapSummary says where the unused offsets of a plan come from. The counts are summed over all partitions.
type GapSummary struct {
	Requested int64 `json:"requested,omitempty"` // by Request.SkipOffsets
	Final     int64 `json:"final,omitempty"`     // up to the ends that the cluster recorded when it deleted the topics
	Seen      int64 `json:"seen,omitempty"`      // up to the ends in later restore points
	Estimated int64 `json:"estimated,omitempty"` // for the time in which nothing has recorded the ends

	// The longest such time, and the highest rate of a partition in offsets per second.
	LostSeconds float64 `json:"lost_seconds,omitempty"`
	Rate        float64 `json:"rate,omitempty"`

	Seconds float64 `json:"seconds,omitempty"` // how long a broker needs to write all gaps, each with the partition's next batch
}

// Offsets returns the size of all gaps together.
func (g GapSummary) Offsets() int64 { return g.Requested + g.Final + g.Seen + g.Estimated }

// skipped returns how many offsets a partition leaves unused after the restore point's log end.
func (t Topic) skipped(partition int32) int64 {
	if t.Skipped == nil {
		return 0
	}
	return t.Skipped[partition]
}

// SkippedOffsets returns the size of the topic's gaps together.
func (t Topic) SkippedOffsets() (sum int64) {
	for _, offsets := range t.Skipped {
		sum += offsets
	}
	return sum
}

// firstNewOffset returns the offset of a partition's first new record.
func (t Topic) firstNewOffset(s *format.State, partition int32) int64 {
	return s.Partitions[t.tp(partition)].End + t.skipped(partition)
}

// errLevelTooLow refuses a plan with a gap during a rolling upgrade.
var errLevelTooLow = fmt.Errorf("the gap in the offsets needs feature level %d: upgrade or remove the nodes that run an earlier release, "+
	"or restore under a new name with --as", fsm.ReservedOffsetsLevel)

// noteFirstNewOffsets sets each topic's FirstNewOffsets. It refuses a gap that no partition can reserve.
func (p *Plan) noteFirstNewOffsets(s *format.State) error {
	for i := range p.Topics {
		t := &p.Topics[i]
		for n := range t.Partitions {
			if t.skipped(n) > fsm.MaxReservedOffsets {
				return fmt.Errorf("partition %d of topic %s needs a gap of %d offsets, and at most %d are possible: restore a later point, "+
					"or under a new name with --as", n, t.Name, t.skipped(n), int64(fsm.MaxReservedOffsets))
			}
			t.FirstNewOffsets = append(t.FirstNewOffsets, t.firstNewOffset(s, n))
		}
	}
	return nil
}

// skipRequested gives each partition the gap that the operator has asked for.
func (p *Plan) skipRequested() {
	p.OffsetGap.Requested = 0
	for i := range p.Topics {
		t := &p.Topics[i]
		t.Skipped = slices.Repeat([]int64{*p.Request.SkipOffsets}, int(t.Partitions))
		p.OffsetGap.Requested += t.SkippedOffsets()
	}
}

// planOffsetGaps sets each topic's Skipped, and adds the partitions that the topic got after the restore point.
func (p *Plan) planOffsetGaps(ctx context.Context, a *archive.Archive, chosen *archive.Choice, target Target) error {
	if p.Request.SkipOffsets != nil {
		p.skipRequested()
		return nil
	}

	if p.Merge.continuesTopic() { // no offset is lost
		return nil
	}

	logs, err := a.Logs(ctx, chosen, p.names(), target.Folder)
	if err != nil {
		return err
	}
	point := chosen.Chain[len(chosen.Chain)-1].Name
	for i := range p.Topics {
		t := &p.Topics[i]
		h := nameHistory{topic: t, point: point, logs: logs[t.Name], target: target, lostAt: p.Request.LostAt, merge: p.Merge}
		h.renamed = t.Name != chosen.State.Topics[t.ID].Name
		if err := h.checkLostAt(); err != nil {
			return err
		}
		p.leaveGap(t, chosen.State, h.oldEnds(chosen.State))
	}
	return nil
}

func (p *Plan) leaveGap(t *Topic, s *format.State, ends []oldEnd) {
	if len(ends) > int(t.Partitions) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("topic %s gets the %d partitions that it had later, although the restore point has "+
			"records for only %d, because consumers may have positions in all of them", t.Name, len(ends), t.Partitions))
		t.Partitions = int32(len(ends))
	}

	g := &p.OffsetGap
	for n, end := range ends {
		known := end.offset - s.Partitions[t.tp(int32(n))].End
		t.Skipped = append(t.Skipped, known+end.margin)
		if end.margin == 0 {
			g.Final += known
			continue
		}
		g.Seen += known
		g.Estimated += end.margin
		g.LostSeconds = max(g.LostSeconds, end.lost.Seconds())
		g.Rate = max(g.Rate, end.rate)
	}
}

// oldEnd bounds the offsets that a partition has used.
type oldEnd struct {
	offset int64 // the highest log end that anything has recorded
	margin int64 // for records after that; 0 if offset is final

	lost time.Duration // the time and the rate from which margin was estimated
	rate float64
}

func (e oldEnd) bound() int64 { return e.offset + e.margin }

func estimateEnd(offset int64, rate float64, lost time.Duration) oldEnd {
	return oldEnd{offset: offset, margin: offsetgap.Bound(rate, lost), lost: max(lost, 0), rate: rate}
}

// nameHistory is what the backup and the catalog know about the topics that have had a restored topic's name.
type nameHistory struct {
	topic  *Topic
	point  format.Name
	logs   []*archive.TopicLogs
	target Target
	lostAt time.Time // see Request
	// renamed means that the topic gets another name than it had. It then continues none of that name's topics, and all of them count.
	renamed bool
	merge   *Merge // its later topics do not count, because their records move above the gap
}

func (h nameHistory) checkLostAt() error {
	for _, l := range h.logs {
		if l.Folder == h.point.Generation.ClusterFolder && !h.lostAt.IsZero() && l.LastPoint.After(h.lostAt) {
			return fmt.Errorf("--lost-at %s is too early, because the cluster still stored a restore point at %s",
				archive.FormatTime(h.lostAt), archive.FormatTime(l.LastPoint))
		}
	}
	return nil
}

// oldEnds returns a bound for each partition, which is at least the restore point's log end.
func (h nameHistory) oldEnds(s *format.State) []oldEnd {
	var atPoint []oldEnd
	for n := range h.topic.Partitions {
		atPoint = append(atPoint, oldEnd{offset: s.Partitions[h.topic.tp(n)].End})
	}

	highest := slices.Clone(atPoint)
	later := h.laterTopics()
	for _, ends := range later {
		// A topic that a client has recreated has the default number of partitions, which says nothing about the restored one.
		if added := len(ends) - len(highest); added > 0 && !h.renamed && continues(ends, atPoint) {
			highest = append(highest, make([]oldEnd, added)...)
		}
	}
	for _, ends := range later {
		for n := range min(len(ends), len(highest)) {
			if ends[n].bound() > highest[n].bound() {
				highest[n] = estimateAtLeast(ends[n], s.Partitions[h.topic.tp(int32(n))].End)
			}
		}
	}
	return highest
}

// estimateAtLeast returns the same bound, with the offsets below the restore point's log end moved out of the margin.
func estimateAtLeast(e oldEnd, pointEnd int64) oldEnd {
	if below := pointEnd - e.offset; below > 0 {
		e.offset += below
		e.margin -= below
	}
	return e
}

// continues reports whether the logs have reached the restore point's ends, as the topic itself and a restore of it have.
func continues(ends, atPoint []oldEnd) bool {
	for n, point := range atPoint {
		if ends[n].offset < point.offset {
			return false
		}
	}
	return true
}

// laterTopics returns the ends of the restored topic itself, and of each later topic of its name.
func (h nameHistory) laterTopics() (all [][]oldEnd) {
	final := make(map[uint64][]int64)
	for _, deleted := range h.target.FinalEnds {
		if deleted.Name == h.topic.Name && h.isLater(h.target.Folder, deleted.Topic, h.target.Now) {
			final[deleted.Topic] = deleted.Ends
		}
	}

	for _, l := range h.logs {
		if !h.isLater(l.Folder, l.Topic, l.LastSeen) {
			continue
		}
		if l.Folder != h.target.Folder { // topic ids of different clusters are unrelated
			all = append(all, h.endsOf(l, nil))
			continue
		}
		all = append(all, h.endsOf(l, final[l.Topic]))
		delete(final, l.Topic)
	}

	for _, ends := range final { // the backup has never seen these topics
		all = append(all, h.endsOf(&archive.TopicLogs{Folder: h.target.Folder}, ends))
	}
	return all
}

func (h nameHistory) isLater(folder string, topic uint64, lastSeen time.Time) bool {
	if h.renamed {
		return true
	}
	if folder == h.target.Folder && h.merge.appends(topic) {
		return false
	}
	if folder == h.point.Generation.ClusterFolder {
		return topic >= h.topic.ID
	}
	return folder == h.target.Folder || !lastSeen.Before(h.point.Time())
}

// endsOf combines what the backup and the catalog know about one topic.
func (h nameHistory) endsOf(l *archive.TopicLogs, final []int64) []oldEnd {
	ends := make([]oldEnd, max(len(l.Partitions), len(final)))
	for n := range ends {
		finalEnd := int64(fsm.UnknownEnd)
		if n < len(final) {
			finalEnd = final[n]
		}

		switch {
		case n >= len(l.Partitions) && finalEnd == fsm.UnknownEnd:
			ends[n] = estimateEnd(h.highestSeen(n), h.rate(n), h.target.Now.Sub(h.point.Time()))
		case n >= len(l.Partitions), finalEnd >= l.Partitions[n].End:
			ends[n] = oldEnd{offset: finalEnd}
		default:
			ends[n] = estimateEnd(l.Partitions[n].End, h.rate(n), h.lostTime(l, n))
		}
	}
	return ends
}

// lostTime returns for how long a partition may have grown unseen. The time after the backup's last point always counts, because
// a stalled backup looks like a lost cluster, and a deleted topic may have been restored in that time.
func (h nameHistory) lostTime(l *archive.TopicLogs, partition int) time.Duration {
	ended := h.target.Now
	if l.Folder != h.target.Folder && !h.lostAt.Before(l.LastPoint) {
		ended = h.lostAt
	}
	return max(l.GoneBy.Sub(l.Partitions[partition].KnownAt), 0) + max(ended.Sub(l.LastPoint), 0)
}

func (h nameHistory) highestSeen(partition int) (end int64) {
	for _, l := range h.logs {
		if partition < len(l.Partitions) {
			end = max(end, l.Partitions[partition].End)
		}
	}
	return end
}

// rate returns a partition's peak rate in any topic of the name, because a topic that was just restored has no history of its own.
// For a partition that is too new to have a rate, it returns that of the busiest partition.
func (h nameHistory) rate(partition int) float64 {
	var own []float64
	for _, l := range h.logs {
		if partition < len(l.Partitions) && l.Partitions[partition].HasRate {
			own = append(own, l.Partitions[partition].Rate)
		}
	}
	if len(own) > 0 {
		return slices.Max(own)
	}

	busiest := 0.0
	for _, l := range h.logs {
		for _, p := range l.Partitions {
			busiest = max(busiest, p.Rate)
		}
	}
	return busiest
}

// withAddedPartitions gives the groups of a topic the offset 0 in the partitions that were added after the restore point. A group
// without an offset might start at the log end, and skip the records that were written before it started.
func withAddedPartitions(offsets []fsm.AdoptedOffset, atPoint, total int32) []fsm.AdoptedOffset {
	all := slices.Clone(offsets)
	done := make(map[string]bool)
	for _, o := range offsets {
		if done[string(o.Group)] {
			continue
		}
		done[string(o.Group)] = true
		for n := atPoint; n < total; n++ {
			all = append(all, fsm.AdoptedOffset{Group: o.Group, Partition: n, Share: o.Share})
		}
	}
	return all
}
