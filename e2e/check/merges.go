package check

// The counters of Counted rows.
const (
	MergedBatches = "batches"
	MergedParts   = "parts"
	MergedRepeats = "repeats"
)

// Merges is what the committed logs have at least.
type Merges struct {
	Batches, Parts int
	Repeats        int // parts that were a producer's retry, and were taken out
}

func (m Merges) figures() []figure {
	return []figure{{m.Batches, "merged batches"}, {m.Parts, "parts in them"}, {m.Repeats, "repeats taken out of them"}}
}

// String lists all counts.
func (m Merges) String() string { return listFigures(m.figures()) }

// counter is one counter of one Raft group.
type counter struct {
	name  string
	group int
}

// counted keeps the highest value that any process has shown. Every node counts the same entries,
// and counts them again when it replays its log, so a sum over processes would invent merges.
func (c *Checker) counted(e Event) {
	m := &c.r.Counts.Merges
	sum := map[string]*int{MergedBatches: &m.Batches, MergedParts: &m.Parts, MergedRepeats: &m.Repeats}[e.Text]
	if sum == nil {
		c.r.doubt("the counter %q is not understood", e.Text)
		return
	}
	k := counter{e.Text, e.Seq}
	if more := int(e.Offset) - c.counters[k]; more > 0 {
		c.counters[k] += more
		*sum += more
	}
}
