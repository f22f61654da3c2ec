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
	"lockstep/internal/sys/progress"
)

// Estimates for a small Kafka broker. Fillers are counted in offsets: those without a record, which must be padded.
const (
	fillersPerByte   = 12
	fillersPerSecond = 5e6
	bytesPerSecond   = 50e6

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
	return fmt.Sprintf("each broker needs %s, and that of node %d has %s above disk.reserve", progress.Bytes(bytes), r.Node, progress.Bytes(r.Bytes))
}

// fillers estimates the offsets of a topic that have no record. The store does not count records. So every offset of a
// compacted topic counts, and of another topic those that exceed its bytes.
func fillers(s *format.State, t Topic, skip int64) (n int64) {
	for p := range t.Partitions {
		n += s.Partitions[format.Place{Topic: t.ID, Partition: p}].Start + skip
	}
	config := make(map[string]string)
	maps.Copy(config, s.Cluster.Defaults)
	if maps.Copy(config, s.Topics[t.ID].Config); t.Compact || broker.NamesCompact(config) {
		return n + t.Offsets
	}
	return n + max(0, t.Offsets-t.Bytes)
}

// space is about what the topic takes on a broker, until the fillers are deleted.
func (t Topic) space() int64 { return t.Bytes + t.Fillers/fillersPerByte }

func (t Topic) seconds() float64 {
	return float64(t.Bytes)/bytesPerSecond + float64(t.Fillers)/fillersPerSecond
}

// readSeconds is the extra time for --compact, which reads all of a topic's records twice.
func (t Topic) readSeconds() float64 {
	if !t.Compact {
		return 0
	}
	return float64(t.Bytes+2*t.Superseded) / bytesPerSecond
}

func spaceOf(topics []Topic) (bytes int64) {
	for _, t := range topics {
		bytes += t.space()
	}
	return bytes
}

// count estimates the plan's disk space and duration, and adds warnings.
func (p *Plan) count(s *format.State, here Setting) {
	var offsets int64
	var reading float64
	for i := range p.Topics {
		t := &p.Topics[i]
		t.Fillers = fillers(s, *t, p.Request.SkipOffsets)
		p.Seconds, offsets, reading = p.Seconds+t.seconds(), offsets+t.Fillers, reading+t.readSeconds()
	}
	if p.Space = spaceOf(p.Topics); here.OtherBrokers {
		p.CopySeconds = p.Seconds
	}
	if here.OtherBrokers && here.CopyRate > 0 { // that limit counts a filler's offset as a byte
		p.CopySeconds = max(p.Seconds, float64(p.Bytes+offsets)/float64(here.CopyRate))
	}
	p.Seconds += reading
	if seconds := float64(offsets) / fillersPerSecond; seconds > longAfter.Seconds() {
		p.Warnings = append(p.Warnings, fmt.Sprintf("a broker cannot begin at an offset, so up to %d offsets without a record are filled: that takes each broker about %s and %s",
			offsets, About(seconds), progress.Bytes(offsets/fillersPerByte)))
	}
	if why := (Room{here.RoomOf, here.Room}).lacks(p.Space); why != "" {
		p.TooLarge, p.Warnings = true, append(p.Warnings, why)
	}
}

// About writes an estimate of seconds in the unit that suits it.
func About(seconds float64) string {
	switch {
	case seconds < 120:
		return fmt.Sprintf("%.0f s", max(1, seconds))
	case seconds < 2*3600:
		return fmt.Sprintf("%.0f min", seconds/60)
	}
	return fmt.Sprintf("%.1f h", seconds/3600)
}

// quickestFirst divides topics into passes. Each pass reads the header of every object, so there are few: the
// first has the topics that take less than a second, and each next one those that take up to eight times as long.
func quickestFirst(topics []Topic) (passes [][]Topic) {
	seconds := func(t Topic) float64 { return t.seconds() + t.readSeconds() }
	class := func(t Topic) int { return (bits.Len64(uint64(seconds(t))) + 2) / 3 }
	for i, t := range slices.SortedStableFunc(slices.Values(topics), func(a, b Topic) int { return cmp.Compare(seconds(a), seconds(b)) }) {
		if i == 0 || class(t) != class(passes[len(passes)-1][0]) {
			passes = append(passes, nil)
		}
		passes[len(passes)-1] = append(passes[len(passes)-1], t)
	}
	return passes
}
