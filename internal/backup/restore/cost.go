package restore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"time"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

const (
	// fillerOffsetsPerByte is how many empty offsets one byte of a filler (a batch of placeholder records) covers.
	fillerOffsetsPerByte = 12
	// warnAfter is the estimated duration of padding or copying above which a plan has a warning.
	warnAfter = 10 * time.Second
)

// ErrTooLarge is returned for a plan that needs more disk space than a broker has.
var ErrTooLarge = errors.New("the restore does not fit: delete a topic, lower a retention or add space, or restore less with --topic")

// Refusal returns the reason why the plan cannot be executed, or nil if it can.
func (p *Plan) Refusal() error {
	if p.AlreadyRestored {
		return nil
	}
	if err := p.refusalAtAnySize(); err != nil {
		return err
	}

	switch {
	case !p.TooLarge:
		return nil
	case p.OffsetGap.Estimated > 0 && p.Space-p.OffsetGap.Estimated/fillerOffsetsPerByte <= p.FreeSpace:
		return fmt.Errorf("%w; the estimated gap takes %s, and is smaller if --lost-at says when the old cluster stopped", ErrTooLarge,
			progress.Bytes(p.OffsetGap.Estimated/fillerOffsetsPerByte))
	case p.Space-p.CompactableBytes <= p.FreeSpace:
		return fmt.Errorf("%w; compacted topics take %s with their superseded records, which --compact leaves out", ErrTooLarge, progress.Bytes(p.CompactableBytes))
	}
	return ErrTooLarge
}

// refusalAtAnySize returns the reasons for a refusal that free space does not change.
func (p *Plan) refusalAtAnySize() error {
	switch {
	case p.empty():
		return errEmpty
	case p.Exposure != "":
		return errors.New(p.Exposure)
	}
	return p.retentionRefusal()
}

// FreeSpace is the free space above disk.reserve on the fullest broker.
type FreeSpace struct {
	Node  int32
	Bytes int64 // -1 if no broker reports it
}

// shortage returns a message if the bytes do not fit on every broker, and "" if they do.
func (r FreeSpace) shortage(bytes int64) string {
	if r.Bytes < 0 || bytes <= r.Bytes {
		return ""
	}
	return fmt.Sprintf("each broker needs %s, and the broker of node %d has %s above "+
		"disk.reserve", progress.Bytes(bytes), r.Node, progress.Bytes(r.Bytes))
}

// estimateEmptyOffsets estimates how many offsets of a topic have no record. The backup does not count records, so it assumes that
// every offset of a compacted topic is empty, and that another topic has at most one record per byte.
func estimateEmptyOffsets(s *format.State, t Topic) (n int64) {
	var length int64
	for p := range t.Partitions {
		log := s.Partitions[t.tp(p)]
		n += log.Start
		length += log.End - log.Start
	}
	n += max(0, length-t.Offsets) // between and after the logs that a merge joins

	config := make(map[string]string)
	maps.Copy(config, s.Cluster.Defaults)
	maps.Copy(config, s.Topics[t.ID].Config)
	if t.Compact || broker.NamesCompact(config) {
		return n + t.Offsets
	}
	return n + max(0, t.Offsets-t.Bytes)
}

func (t *Topic) setFillerEstimates(s *format.State) {
	t.Fillers = estimateEmptyOffsets(s, *t)
	t.FileFillers = 0
	if t.keepsGaps() {
		return
	}

	t.FileFillers = t.Fillers
	for n := range t.Partitions {
		t.FileFillers -= s.Partitions[t.tp(n)].Start
	}
}

// readsPerTopic returns how many times each stored topic's frames in an object are read to write segment files; see maxOpenLogs.
func readsPerTopic(o *format.Object, src archive.Source) map[uint64]int64 {
	reads := make(map[uint64]int64)
	counted := make(map[format.TP]bool)
	for _, e := range o.Partitions.Set {
		chunk := format.TP{Topic: e.Key.Topic, Partition: e.Key.Partition / maxOpenLogs}
		if run, wanted := src.Run(e.Key, e.Value.Run); wanted && e.Value.StoredEnd > run.Start && !counted[chunk] {
			counted[chunk] = true
			reads[chunk.Topic]++
		}
	}
	return reads
}

// space estimates the topic's size on a broker, including fillers that are deleted later.
func (t Topic) space(asSegments bool) int64 {
	if asSegments {
		return t.Bytes + t.FileFillers/fillerOffsetsPerByte
	}
	return t.Bytes + t.Fillers/fillerOffsetsPerByte
}

// writeTime estimates how long it takes to write the topic to one broker; see copytime.Work.Time.
func (t Topic) writeTime(asSegments bool, bytesPerSecond int64) time.Duration {
	w := copytime.Work{Bytes: t.Bytes, Batches: t.Batches, Fillers: t.Fillers, Partitions: int64(t.Partitions)}
	if asSegments {
		w.Bytes = t.space(true)
	}
	return w.Time(asSegments, bytesPerSecond)
}

// seconds estimates how long the restoring node needs for the topic. With --compact it reads all records twice.
func (t Topic) seconds(asSegments bool) float64 {
	writing := t.writeTime(asSegments, 0)
	if asSegments {
		writing += copytime.Work{Bytes: t.RereadBytes}.AsSegments()
	}
	if !t.Compact {
		return writing.Seconds()
	}

	// The first pass decodes every record, which costs about as much as a broker's validation of a Produce request.
	reading := copytime.Work{Bytes: t.Bytes + 2*t.SupersededBytes}.ByProduce()
	return (writing + reading).Seconds()
}

func spaceOf(topics []Topic, asSegments bool) (bytes int64) {
	for _, t := range topics {
		bytes += t.space(asSegments)
	}
	return bytes
}

// estimateCost estimates the plan's disk space and duration, and adds warnings.
func (p *Plan) estimateCost(s *format.State, target Target) {
	p.Segments = target.Segments
	p.CopySegments = target.HasOtherBrokers && target.CopySegments

	var padding, gaps copytime.Work
	for i := range p.Topics {
		t := &p.Topics[i]
		t.setFillerEstimates(s)
		padding.Fillers += t.Fillers
		gaps.Fillers += t.SkippedOffsets() // only the gaps at the log ends; t.Fillers has those that records follow
		p.Seconds += t.seconds(p.Segments)
		if target.HasOtherBrokers {
			p.CopySeconds += t.writeTime(p.CopySegments, target.CopyRate).Seconds()
		}
	}

	segmentsEverywhere := p.Segments && (p.CopySegments || !target.HasOtherBrokers)
	if !segmentsEverywhere && padding.ByProduce() > warnAfter {
		p.Warnings = append(p.Warnings, fmt.Sprintf("not every node writes segment files (recovery.write_segments), so up to %d offsets without a record are filled: "+
			"that takes each such broker about %s and %s", padding.Fillers, progress.Estimate(padding.ByProduce().Seconds()),
			progress.Bytes(padding.Fillers/fillerOffsetsPerByte)))
	}

	// The gaps are written only with the first new records, but must not fill the disks then.
	p.OffsetGap.Seconds = gaps.ByProduce().Seconds()
	p.Space = spaceOf(p.Topics, segmentsEverywhere) + gaps.Fillers/fillerOffsetsPerByte
	if why := (FreeSpace{target.FullestNode, target.FreeSpace}).shortage(p.Space); why != "" {
		p.TooLarge = true
		p.Warnings = append(p.Warnings, why)
	}
}

// quickestFirst groups topics into passes over the backup. Each pass reads every object's header, so there should be few. The
// first has the topics that take under a second, and each further pass has those that take up to eight times as long.
func quickestFirst(topics []Topic, asSegments bool) (passes [][]Topic) {
	seconds := func(t Topic) float64 { return t.seconds(asSegments) }
	class := func(t Topic) int { return (bits.Len64(uint64(seconds(t))) + 2) / 3 }
	for i, t := range slices.SortedStableFunc(slices.Values(topics), func(a, b Topic) int { return cmp.Compare(seconds(a), seconds(b)) }) {
		if i == 0 || class(t) != class(passes[len(passes)-1][0]) {
			passes = append(passes, nil)
		}
		passes[len(passes)-1] = append(passes[len(passes)-1], t)
	}
	return passes
}
