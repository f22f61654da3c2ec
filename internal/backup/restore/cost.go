package restore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"time"

	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

const (
	// fillersPerByte is how many offsets without a record one byte of a filler pads.
	fillersPerByte = 12
	// longAfter is the padding time above which a plan warns.
	longAfter = 10 * time.Second
)

// ErrTooLarge refuses a plan that is TooLarge.
var ErrTooLarge = errors.New("the restore does not fit: delete a topic, lower a retention or add space, or restore less with --topic")

// Refusal returns why the plan is not carried out, nil if it may be.
func (p *Plan) Refusal() error {
	switch {
	case p.empty():
		return errEmpty
	case !p.TooLarge:
		return nil
	case p.Space-p.Compactable <= p.Room:
		return fmt.Errorf("%w; compacted topics take %s with their superseded records, which --compact leaves out", ErrTooLarge, progress.Bytes(p.Compactable))
	}
	return ErrTooLarge
}

// Room is the free space above disk.reserve on the fullest broker.
type Room struct {
	Node  int32
	Bytes int64 // -1 if no broker reports it
}

// lacks returns why the bytes do not fit on every broker, or "" if they do.
func (r Room) lacks(bytes int64) string {
	if r.Bytes < 0 || bytes <= r.Bytes {
		return ""
	}
	return fmt.Sprintf("each broker needs %s, and the broker of node %d has %s above "+
		"disk.reserve", progress.Bytes(bytes), r.Node, progress.Bytes(r.Bytes))
}

// fillers estimates the offsets of a topic that have no record. The store does not count records. So every offset of a
// compacted topic counts, and of another topic those that exceed its bytes.
func fillers(s *format.State, t Topic, skip int64) (n int64) {
	for p := range t.Partitions {
		n += s.Partitions[format.Place{Topic: t.ID, Partition: p}].Start + skip
	}
	config := make(map[string]string)
	maps.Copy(config, s.Cluster.Defaults)
	maps.Copy(config, s.Topics[t.ID].Config)
	if t.Compact || broker.NamesCompact(config) {
		return n + t.Offsets
	}
	return n + max(0, t.Offsets-t.Bytes)
}

func (t *Topic) countFillers(s *format.State, skip int64) {
	t.Fillers, t.FileFillers = fillers(s, *t, skip), 0
	if t.keepsGaps() {
		return
	}

	t.FileFillers = t.Fillers
	for n := range t.Partitions {
		t.FileFillers -= s.Partitions[t.place(n)].Start
	}
}

// readsOf returns how often a restore as segment files reads each topic's frames in an object; see openLogs.
func readsOf(o *format.Object, s *format.State) map[uint64]int64 {
	reads, counted := make(map[uint64]int64), make(map[format.Place]bool)
	for _, e := range o.Partitions.Set {
		now, chunk := s.Partitions[e.Key], format.Place{Topic: e.Key.Topic, Partition: e.Key.Partition / openLogs}
		if e.Value.Run == now.Run && e.Value.Stored > now.Start && !counted[chunk] {
			counted[chunk] = true
			reads[chunk.Topic]++
		}
	}
	return reads
}

// space is about what the topic takes on a broker, until the fillers are deleted.
func (t Topic) space(asSegments bool) int64 {
	if asSegments {
		return t.Bytes + t.FileFillers/fillersPerByte
	}
	return t.Bytes + t.Fillers/fillersPerByte
}

// time is how long one broker takes to get the topic; see copytime.Work.Time.
func (t Topic) time(asSegments bool, limit int64) time.Duration {
	w := copytime.Work{Bytes: t.Bytes, Batches: t.Batches, Fillers: t.Fillers, Partitions: int64(t.Partitions)}
	if asSegments {
		w.Bytes = t.space(true)
	}
	return w.Time(asSegments, limit)
}

// seconds is the time on the restoring node. With --compact it reads all of a topic's records twice.
func (t Topic) seconds(asSegments bool) float64 {
	writing := t.time(asSegments, 0)
	if asSegments {
		writing += copytime.Work{Bytes: t.Reread}.AsSegments()
	}
	if !t.Compact {
		return writing.Seconds()
	}

	// It looks at every record, as a broker does with those of a Produce.
	reading := copytime.Work{Bytes: t.Bytes + 2*t.Superseded}.ByProduce()
	return (writing + reading).Seconds()
}

func spaceOf(topics []Topic, asSegments bool) (bytes int64) {
	for _, t := range topics {
		bytes += t.space(asSegments)
	}
	return bytes
}

// count estimates the plan's disk space and duration, and adds warnings.
func (p *Plan) count(s *format.State, here Setting) {
	p.Segments, p.CopySegments = here.Segments, here.OtherBrokers && here.CopySegments

	var padding copytime.Work
	for i := range p.Topics {
		t := &p.Topics[i]
		t.countFillers(s, p.Request.SkipOffsets)
		padding.Fillers += t.Fillers
		p.Seconds += t.seconds(p.Segments)
		if here.OtherBrokers {
			p.CopySeconds += t.time(p.CopySegments, here.CopyRate).Seconds()
		}
	}

	everywhere := p.Segments && (p.CopySegments || !here.OtherBrokers)
	if !everywhere && padding.ByProduce() > longAfter {
		p.Warnings = append(p.Warnings, fmt.Sprintf("not every node writes segment files (recovery.write_segments), so up to %d offsets without a record are filled: "+
			"that takes each such broker about %s and %s", padding.Fillers, progress.Estimate(padding.ByProduce().Seconds()), progress.Bytes(padding.Fillers/fillersPerByte)))
	}

	p.Space = spaceOf(p.Topics, everywhere)
	if why := (Room{here.RoomOf, here.Room}).lacks(p.Space); why != "" {
		p.TooLarge, p.Warnings = true, append(p.Warnings, why)
	}
}

// quickestFirst divides topics into passes. Each pass reads the header of every object, so there are few: the
// first has the topics that take less than a second, and each next one those that take up to eight times as long.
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
