// Package export reads topics from a backup without a cluster, and passes their records to a Sink. The records are those that a
// read_committed consumer could read at the restore point. Each partition's records come in order, and memory does not grow with
// their number.
package export

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
	"lockstep/kafkawire"
)

// Topic describes a topic at the restore point.
type Topic struct {
	Name       string
	Partitions int32
	Config     map[string]string // its own configs, and the cluster's defaults for the others
}

// Record is one record. Its bytes stay valid.
type Record struct {
	Topic     string
	Partition int32
	Offset    int64
	kafkawire.Record
}

// Sink takes the records of an export.
type Sink interface {
	// Begin gets all topics before the first record.
	Begin(ctx context.Context, topics []Topic) error
	Write(ctx context.Context, r *Record) error
	// End returns when every record is written.
	End(ctx context.Context) error
}

// Selection is the topics of an export, with their restore points.
type Selection struct {
	Points   []Point
	Warnings []string
}

// Point is a restore point, and the topics that are read from it.
type Point struct {
	Time   time.Time
	choice *archive.Choice
	topics []uint64
}

// Names returns the names of the point's topics.
func (p Point) Names() (names []string) {
	for _, id := range p.topics {
		names = append(names, p.choice.State.Topics[id].Name)
	}
	return names
}

// Select chooses the newest complete point for all topics, or for the named ones that it has. Any other topic comes from its own
// last point, as a deleted one does.
func Select(ctx context.Context, a *archive.Archive, w archive.Selector, names []string) (*Selection, error) {
	s := new(Selection)
	missing := slices.Compact(slices.Sorted(slices.Values(names)))
	newest, err := a.Choose(ctx, w)
	if err != nil && len(names) == 0 {
		return nil, err
	}

	if len(names) == 0 {
		s.add(newest, slices.Sorted(maps.Keys(newest.State.Topics)))
		return s, s.checkAll(ctx, a, newest, w)
	}

	if err == nil {
		if missing, err = s.addNamed(ctx, a, newest, missing); err != nil {
			return nil, err
		}
	}

	for _, w.Topic = range missing {
		c, err := a.Choose(ctx, w)
		if err != nil {
			return nil, err
		}
		s.add(c, []uint64{c.TopicID})
	}
	return s, nil
}

// addNamed adds those of the sorted names that a point has, and returns the others. It warns if a name had another topic before.
func (s *Selection) addNamed(ctx context.Context, a *archive.Archive, c *archive.Choice, names []string) (missing []string, _ error) {
	var ids []uint64
	for _, id := range slices.Sorted(maps.Keys(c.State.Topics)) {
		name := c.State.Topics[id].Name
		i, named := slices.BinarySearch(names, name)
		if !named {
			continue
		}
		names = slices.Delete(names, i, i+1)
		ids = append(ids, id)

		earlier, err := a.EarlierTopics(ctx, c, id)
		if err != nil {
			return nil, err
		}
		for _, l := range earlier {
			s.Warnings = append(s.Warnings, fmt.Sprintf("an earlier topic %s was deleted; unless it was restored since, only --at %s reads its records",
				name, archive.FormatTime(l.Last)))
		}
	}
	s.add(c, ids)
	return names, nil
}

// checkAll warns of the topics that an export of all topics lacks.
func (s *Selection) checkAll(ctx context.Context, a *archive.Archive, c *archive.Choice, w archive.Selector) error {
	if err := a.CheckDeletions(ctx, c, w); err != nil {
		return err
	}
	s.Warnings = c.Warnings
	if excluded := slices.Sorted(maps.Keys(c.State.Excluded)); excluded != nil {
		s.Warnings = append(s.Warnings, "backup.exclude has left out the topics "+strings.Join(excluded, ", "))
	}
	return nil
}

func (s *Selection) add(c *archive.Choice, topics []uint64) {
	if len(topics) > 0 {
		s.Points = append(s.Points, Point{Time: c.Chain[len(c.Chain)-1].Time(), choice: c, topics: topics})
		s.Warnings = append(s.Warnings, c.Warnings...)
	}
}

func (p Point) describe(id uint64) Topic {
	t := p.choice.State.Topics[id]
	config := make(map[string]string)
	maps.Copy(config, p.choice.State.Cluster.Defaults)
	maps.Copy(config, t.Config)
	return Topic{Name: t.Name, Partitions: t.Partitions, Config: config}
}

// Progress is how far an export is.
type Progress struct {
	Records        int64
	Offsets, Total int64 // the offsets that were passed, and all that will be
}

// Run passes the selected records to the sink, and calls show from time to time.
func (s *Selection) Run(ctx context.Context, a *archive.Archive, sink Sink, show func(Progress)) (Progress, error) {
	r := &reader{sink: sink}
	var topics []Topic
	for _, p := range s.Points {
		for _, id := range p.topics {
			topics = append(topics, p.describe(id))
		}
		for _, runs := range p.source().Runs {
			r.Total += runs[0].End - runs[0].Start
		}
	}

	if err := sink.Begin(ctx, topics); err != nil {
		return r.Progress, err
	}
	for _, p := range s.Points {
		if err := r.readPoint(ctx, a, p, show); err != nil {
			return r.Progress, err
		}
	}
	return r.Progress, sink.End(ctx)
}

func (p Point) source() archive.Source {
	src := archive.SourceOf(p.choice.Chain, p.choice.State)
	maps.DeleteFunc(src.Runs, func(at format.TP, _ []archive.Run) bool {
		_, selected := slices.BinarySearch(p.topics, at.Topic)
		return !selected
	})
	return src
}

type reader struct {
	Progress
	sink Sink
	next map[format.TP]int64 // the offset after each partition's last batch
}

func (r *reader) readPoint(ctx context.Context, a *archive.Archive, p Point, show func(Progress)) error {
	src := p.source()
	r.next = make(map[format.TP]int64)
	newFilter := func(o *format.Object) func(uint64) bool {
		needed := src.NeededTopics(o, nil)
		return func(topic uint64) bool { return needed[topic] }
	}

	for f, err := range a.Frames(ctx, src.Chain, newFilter) {
		if err != nil {
			return fmt.Errorf("%w; --accept-gaps reads what is left", err)
		}
		topic := p.describe(f.Topic)
		for _, section := range f.Sections {
			run, wanted := src.Run(section.TP, section.Run)
			if !wanted {
				continue
			}
			if err := r.readSection(ctx, topic, section, run); err != nil {
				return err
			}
		}
		show(r.Progress)
	}
	return nil
}

func (r *reader) readSection(ctx context.Context, topic Topic, section format.Section, run archive.Run) error {
	d := partlog.Destination{LogAppendTime: topic.Config[kafkaconfig.TimestampType] == "LogAppendTime", Gaps: true}
	record := &Record{Topic: topic.Name, Partition: section.Partition}
	for _, b := range section.Batches {
		it := partlog.Of(b)
		from := max(run.Start, r.next[section.TP])
		transaction := format.Transaction{TP: section.TP, Producer: it.Writer().Producer, Turn: it.Writer().Turn}
		if run.Omits(transaction, it.Base) || it.End() <= from || b.IsControl() {
			continue
		}
		r.next[section.TP] = it.End()
		r.Offsets += it.End() - from

		err := it.Runs(from, run.End, d, func(_ int64, records []kafkawire.Record) (err error) {
			for i := 0; i < len(records) && err == nil; i++ {
				record.Record = records[i]
				record.Offset = it.Base + int64(records[i].OffsetDelta)
				err = r.sink.Write(ctx, record)
				r.Records++
			}
			return err
		})
		if err = cmp.Or(err, context.Cause(ctx)); err != nil {
			return fmt.Errorf("offset %d of %s/%d: %w", it.Base, topic.Name, section.Partition, err)
		}
	}
	return nil
}
