package display

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/restore"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/words"
)

// ListedTopics is how many topics a text for people lists.
const ListedTopics = 50

// RestorePlan writes what a restore will do.
func RestorePlan(w io.Writer, p *restore.Plan) error {
	if p.AlreadyRestored {
		_, err := fmt.Fprintf(w, "topic %s was restored from the point of %s, and has lost nothing since\n", p.Request.Topic, archive.FormatTime(p.Time))
		return err
	}
	cluster, _, _ := strings.Cut(p.Point, "/")
	fmt.Fprintf(w, "the point of %s, of cluster %s, through node %d\n\n", archive.FormatTime(p.Time), cluster, p.Node)
	t := NewTable(w, "TOPIC\tPARTITIONS\tOFFSETS\tSIZE\tEXPIRED\tGROUPS\tGAP\tFILLERS\tCONFIGS")
	for _, topic := range p.Topics[:min(len(p.Topics), ListedTopics)] {
		var configs []string
		for _, name := range slices.Sorted(maps.Keys(topic.Config)) {
			if name == kafkaconfig.InheritedPolicy {
				continue
			}
			configs = append(configs, name+"="+strings.Trim(fmt.Sprintf("%.60q", topic.Config[name]), `"`))
		}
		if p.Segments && (p.CopySegments || p.CopySeconds == 0) {
			topic.Fillers = topic.FileFillers
		}
		fmt.Fprintf(t, "%s\t%d\t%d\t%s\t%s\t%d\t%d\t%d\t%s\n", topic.Name, topic.Partitions, topic.Offsets, progress.Bytes(topic.Bytes), progress.Bytes(topic.ExpiredBytes),
			topic.Groups, topic.SkippedOffsets(), topic.Fillers, Dash(strings.Join(configs, " ")))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if more := len(p.Topics) - ListedTopics; more > 0 {
		fmt.Fprintf(w, "and %d more, which -o json lists\n", more)
	}
	printCost(w, p)
	if err := printOffsetGap(w, p); err != nil {
		return err
	}
	printMerge(w, p)
	if p.Request.Topic == "" {
		fmt.Fprintf(w, "the point has %d ACLs, %d quotas, %d SCRAM users\n", p.ACLs, p.Quotas, p.Users)
	}
	if p.Excluded != nil {
		fmt.Fprintln(w, "not restored, because backup.exclude has left them out:", words.List(p.Excluded, ListedTopics))
	}
	rules := cmp.Or(p.Rules, new(restore.RuleReport))
	for _, line := range rules.Restored {
		fmt.Fprintln(w, "returns:", line)
	}
	for _, line := range rules.Kept {
		fmt.Fprintln(w, "stays:", line)
	}
	for _, warning := range p.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
	return nil
}

func printCost(w io.Writer, p *restore.Plan) {
	room := "their free space is not known"
	if p.FreeSpace >= 0 {
		room = "the fullest has " + progress.Bytes(p.FreeSpace) + " above its reserve"
	}
	fmt.Fprintf(w, "\n%s for each broker; %s\n", progress.Bytes(max(p.Space, p.Bytes)), room)
	if p.Seconds == 0 { // there are no records to restore
		return
	}
	fmt.Fprintf(w, "about %s until all is served", progress.Estimate(p.Seconds))
	if p.CopySeconds > 0 {
		fmt.Fprintf(w, ", and %s more until every broker has it", progress.Estimate(p.CopySeconds))
	}
	if throttled, longer := copytime.Throttled(p.Space, p.Seconds); longer {
		fmt.Fprintf(w, "; each step takes %s if it is slowed for the clients", progress.Estimate(throttled))
	}
	fmt.Fprintln(w)
}

func printOffsetGap(w io.Writer, p *restore.Plan) error {
	g := p.OffsetGap
	if g.Offsets() == 0 {
		return nil
	}

	fmt.Fprintf(w, "a gap of %d offsets precedes the new records; a broker needs about %s for it, when they arrive\n",
		g.Offsets(), progress.Estimate(g.Seconds))
	estimate := fmt.Sprintf("are an estimate for up to %s after the last known log ends, from a peak of %.0f records a second in a partition",
		progress.Estimate(g.LostSeconds), g.Rate)
	for _, part := range []struct {
		offsets int64
		source  string
	}{
		{g.Requested, "are from --skip-offsets"},
		{g.Final, "reach the log ends that this cluster recorded at the deletion"},
		{g.Seen, "reach the log ends of later restore points"},
		{g.Estimated, estimate},
	} {
		if part.offsets > 0 {
			fmt.Fprintf(w, "  %d %s\n", part.offsets, part.source)
		}
	}

	firstNew := make(map[string][]int64)
	for _, t := range p.Topics {
		firstNew[t.Name] = t.FirstNewOffsets
	}
	return FirstNewOffsets(w, firstNew)
}

// shownMoves is how many partitions and groups the printed plan of a merge lists.
const shownMoves = 20

// printMerge says what becomes of a topic in use, and of its clients.
func printMerge(w io.Writer, p *restore.Plan) {
	m := p.Merge
	if m == nil {
		return
	}

	fmt.Fprintf(w, "\n%d offsets come back, and the %d that were written since stay, as do all that are written until the restore begins\n", m.Returning, m.Kept)
	if len(m.Sources) == 1 {
		fmt.Fprintln(w, "every record keeps its offset")
	} else {
		fmt.Fprintln(w, "the newer records keep their partitions, and get new offsets after the restored ones:")
	}
	for _, move := range m.Moves[:min(len(m.Moves), shownMoves)] {
		fmt.Fprintf(w, "  partition %d: %d to %d become %d to %d\n", move.Partition, move.First, move.Last, move.To, move.To+move.Last-move.First)
	}
	for _, r := range m.Repeats[:min(len(m.Repeats), shownMoves)] {
		fmt.Fprintf(w, "group %.100q skips nothing; it reads %d offsets again that it has committed, and what it has read since its last stored commit\n",
			r.Group, r.Offsets)
	}
	if len(m.Moves) > shownMoves || len(m.Repeats) > shownMoves {
		fmt.Fprintln(w, "-o json lists more partitions and groups")
	}

	if m.InUse != 0 {
		fmt.Fprintln(w, "the topic's clients wait while it is deleted and written again; its records are then only in the backup, until the brokers have them")
	}
	fmt.Fprintln(w, "stop consumers that assign partitions themselves, keep their own offsets or have committed none: they could skip records")
	fmt.Fprintln(w, "they skip nothing if they start again at the offsets that the restore commits for their group, or else at the earliest offset")
}
