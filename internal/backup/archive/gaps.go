package archive

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"lockstep/internal/backup/format"
)

// Gap is the data that a restore loses because one object of the backup cannot be read.
type Gap struct {
	Object string `json:"object"`
	// Topic is empty if the header is lost too. Any topic may then lack the changes between Since and Until.
	Topic   string    `json:"topic,omitempty"`
	TopicID uint64    `json:"topic_id,omitempty"`
	Ranges  []Range   `json:"ranges,omitempty"` // empty if the restore does not need the lost batches
	Since   time.Time `json:"since,omitzero"`
	Until   time.Time `json:"until,omitzero"`
}

// Range is the offsets [First, Last] of a partition.
type Range struct {
	Partition int32 `json:"partition"`
	First     int64 `json:"first"`
	Last      int64 `json:"last"`
}

// maxListed is how many items, such as ranges, gaps or topics, a message lists.
const maxListed = 5

// LosesData reports whether the gap may affect the restored data.
func (g Gap) LosesData() bool { return g.Topic == "" || len(g.Ranges) > 0 }

func (g Gap) String() string {
	if g.Topic == "" {
		since := "before " + FormatTime(g.Until)
		if !g.Since.IsZero() {
			since = fmt.Sprintf("between %s and %s", FormatTime(g.Since), FormatTime(g.Until))
		}
		return fmt.Sprintf("any topic may be missing records, offsets and configs that were stored %s, and topics, ACLs and users that "+
			"were deleted then may reappear, because object %s cannot be read", since, g.Object)
	}
	var ranges []string
	for _, r := range g.Ranges {
		ranges = append(ranges, fmt.Sprintf("%d to %d of partition %d", r.First, r.Last, r.Partition))
	}
	return fmt.Sprintf("topic %s may be missing the offsets %s, because object %s "+
		"cannot be read", g.Topic, joinFirst(ranges, ", "), g.Object)
}

// joinFirst joins the first maxListed strings, and counts the rest.
func joinFirst(all []string, separator string) string {
	text := strings.Join(all[:min(len(all), maxListed)], separator)
	if more := len(all) - maxListed; more > 0 {
		text += fmt.Sprintf("%sand %d more", separator, more)
	}
	return text
}

// ChainWith returns the objects that a restore point needs, skipping the gaps that the operator has accepted.
func (g *Generation) ChainWith(last Point, gaps []Gap) ([]Point, error) {
	lostHeaders := make(map[string]bool)
	skippedTopics := make(map[string][]uint64)
	for _, gap := range gaps {
		if gap.Topic == "" {
			lostHeaders[gap.Object] = true
		} else {
			skippedTopics[gap.Object] = append(skippedTopics[gap.Object], gap.TopicID)
		}
	}
	chain, err := g.chain(last, func(name string) bool { return lostHeaders[name] })
	if err != nil || len(gaps) == 0 {
		return chain, err
	}
	for i := range chain {
		chain[i].skippedTopics = skippedTopics[chain[i].String()]
	}
	return slices.DeleteFunc(chain, func(p Point) bool { return lostHeaders[p.String()] }), nil
}

// gapFinder finds a point's gaps in one topic, or in all if topic is 0. It reads every header, and with readBatches every batch.
type gapFinder struct {
	a           *Archive
	topic       uint64
	readBatches bool

	gaps       []Gap
	partitions map[format.TP]format.Partition // as of the last header read
	runs       [][]uint64                     // runs[i][n] is the Partition.Run of gaps[i].Ranges[n]
}

func (f *gapFinder) run(ctx context.Context, t tip) error {
	chain, _ := t.generation.chain(t.Point, func(string) bool { return true }) // the loop reports the missing objects
	f.partitions = make(map[format.TP]format.Partition)
	var previous Point
	for c, err := range f.read(ctx, chain) {
		if err != nil {
			return err
		}
		p := c.Point
		if p.ParentID != previous.ID {
			f.addHeaderGap(parentPattern(p), previous, p)
		}
		switch {
		case c.Object != nil:
			f.addBatchGaps(c)
		case p.ID == t.ID:
			return c.Damage
		default:
			f.addHeaderGap(p.String(), previous, p)
		}
		previous = p
	}
	return nil
}

func (f *gapFinder) read(ctx context.Context, chain []Point) iter.Seq2[CheckResult, error] {
	if f.readBatches {
		return f.a.Check(ctx, chain)
	}
	return func(yield func(CheckResult, error) bool) {
		n := 0
		for o, err := range f.a.Headers(ctx, chain) {
			c := CheckResult{Point: chain[min(n, len(chain)-1)], Object: o}
			n++
			if IsPermanent(err) {
				c.Damage = err
				err = nil
			}
			for i := 0; o != nil && o.ReadErr != nil && i < len(o.Frames); i++ {
				c.DamagedTopics = append(c.DamagedTopics, o.Frames[i].Topic)
			}
			if !yield(c, err) {
				return
			}
		}
	}
}

func (f *gapFinder) addHeaderGap(object string, before, after Point) {
	g := Gap{Object: object, Until: after.Time()}
	if before.Number > 0 {
		g.Since = before.Time()
	}
	f.gaps = append(f.gaps, g)
	f.runs = append(f.runs, nil)
}

// addBatchGaps records which offsets an object held for each of its damaged topics.
func (f *gapFinder) addBatchGaps(c CheckResult) {
	gaps := make(map[uint64]int)
	for _, topic := range c.DamagedTopics {
		if _, has := gaps[topic]; !has && (f.topic == 0 || f.topic == topic) {
			gaps[topic] = len(f.gaps)
			f.gaps = append(f.gaps, Gap{Object: c.Point.String(), TopicID: topic})
			f.runs = append(f.runs, nil)
		}
	}
	for _, e := range c.Object.Partitions.Set {
		from := int64(0)
		if was := f.partitions[e.Key]; was.Run == e.Value.Run {
			from = was.StoredEnd
		}
		if i, damaged := gaps[e.Key.Topic]; damaged && from < e.Value.StoredEnd {
			f.gaps[i].Ranges = append(f.gaps[i].Ranges, Range{e.Key.Partition, from, e.Value.StoredEnd - 1})
			f.runs[i] = append(f.runs[i], e.Value.Run)
		}
		f.partitions[e.Key] = e.Value
	}
}

// relevantGaps trims the gaps to what the restore needs. It drops other topics, superseded runs, and offsets below the log start.
func (f *gapFinder) relevantGaps(state *format.State) (gaps []Gap) {
	for i, g := range f.gaps {
		if g.TopicID != 0 && !state.FullyStored(g.TopicID) {
			continue
		}
		all := g.Ranges
		g.Topic = state.Topics[g.TopicID].Name
		g.Ranges = nil
		for n, r := range all {
			if part := state.Partitions[format.TP{Topic: g.TopicID, Partition: r.Partition}]; part.Run == f.runs[i][n] && r.Last >= part.Start {
				g.Ranges = append(g.Ranges, Range{r.Partition, max(r.First, part.Start), r.Last})
			}
		}
		slices.SortFunc(g.Ranges, func(a, b Range) int { return int(a.Partition - b.Partition) })
		gaps = append(gaps, g)
	}
	return gaps
}

// headerGaps returns the gaps whose header is lost too, so that metadata changes are missing.
func (f *gapFinder) headerGaps() []Gap {
	return slices.DeleteFunc(slices.Clone(f.gaps), func(g Gap) bool { return g.TopicID != 0 })
}
