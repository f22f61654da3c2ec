//go:build e2e

package compat

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"lockstep/e2e/harness"
)

// What follows a role in the kind of a client, and a cluster in a column.
const (
	ofThatNode    = " of that node alone"
	ofAnotherNode = " of another node alone"
	knowsThatNode = "new, knows that node"
	knowsOneName  = "new, knows one name"

	returns = " returns"
)

// pauseTable has the longest pause of each client in each round.
type pauseTable struct {
	columns []string
	cells   map[pauseRow]map[string]pauses
}

type pauseRow struct{ library, kind string }

type pauses struct {
	all     []time.Duration // sorted
	unended bool
}

func (p pauses) median() time.Duration  { return p.all[len(p.all)/2] }
func (p pauses) longest() time.Duration { return p.all[len(p.all)-1] }

// String is the shortest, the median and the longest. A + marks that one had not ended.
func (p pauses) String() string {
	if p.all == nil {
		return "-"
	}

	text := fmt.Sprintf("%.1f %.1f %.1f", p.all[0].Seconds(), p.median().Seconds(), p.longest().Seconds())
	if p.unended {
		text += "+"
	}
	return text
}

// add notes the pauses from then until now. kinds has the clients whose kind is not their role.
func (table *pauseTable) add(column string, s *steady, kinds map[string]string, from time.Time) {
	if table.cells == nil {
		table.cells = make(map[pauseRow]map[string]pauses)
	}
	if !slices.Contains(table.columns, column) {
		table.columns = append(table.columns, column)
	}

	to := time.Now()
	for _, c := range s.crowds {
		for name, a := range c.activities() {
			row := pauseRow{c.library, cmp.Or(kinds[name], roleOf(name))}
			if table.cells[row] == nil {
				table.cells[row] = make(map[string]pauses)
			}

			pause, back := a.pause(from, to)
			cell := table.cells[row][column]
			cell.all, cell.unended = append(cell.all, pause), cell.unended || !back
			slices.Sort(cell.all)
			table.cells[row][column] = cell
		}
	}
}

func (table *pauseTable) rows() []pauseRow {
	return slices.SortedFunc(maps.Keys(table.cells), func(a, b pauseRow) int {
		return cmp.Or(slices.Index(allLibraries, a.library)-slices.Index(allLibraries, b.library), cmp.Compare(a.kind, b.kind))
	})
}

func (table *pauseTable) String() string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	fmt.Fprintf(w, "pause in s: shortest, median, longest\t%s\n", strings.Join(table.columns, "\t"))
	for _, row := range table.rows() {
		fmt.Fprintf(w, "%s %s", row.library, row.kind)
		for _, column := range table.columns {
			fmt.Fprintf(w, "\t%s", table.cells[row][column])
		}
		fmt.Fprintln(w)
	}

	_ = w.Flush() // a Builder never fails
	return text.String()
}

// franzConsumers ask any node for Metadata. One in three picks the silent one, and waits 10 s for it. It has that node
// as a seed too, so it may wait twice.
var franzConsumers = pauseRow{libFranz, "consumer"}

// librdkafkaCommits pause for a random time when the coordinator moves. When librdkafka learns the new coordinator's address,
// it resets its coordinator connection, which fails a queued commit. It then marks the coordinator as dead and looks it up
// again. This cycle can repeat several times, and each lookup waits up to 500 ms behind a Fetch request, as it does with Kafka.
// The test therefore runs several clients. The row's limit applies to their median pause, and a looser limit to the longest.
var librdkafkaCommits = pauseRow{libRdkafka, "commits"}

const (
	librdkafkaCommitters    = 7
	longestLibrdkafkaCommit = 10 * time.Second
)

// limit returns how long a client may pause, 0 if that is only reported.
func (row pauseRow) limit(column string) time.Duration {
	switch {
	case !slices.Contains(judgedLibraries, row.library), row.kind == "share":
	case column == floatingCluster, column == natCluster, column == secureCluster:
		if row.kind == knowsThatNode {
			return 15 * time.Second // with the start of a JVM
		}
		return 5 * time.Second
	case column == floatingCluster+returns, column == natCluster+returns, column == secureCluster+returns:
		if row == librdkafkaCommits {
			return 2*time.Second + steadyEvery
		}
		return 2 * time.Second
	case column == plainCluster && row == franzConsumers:
		return 22 * time.Second
	case column == plainCluster && (row.kind == "consumer" || row.kind == "idempotent"):
		return 4 * time.Second
	}
	return 0
}

func (table *pauseTable) judge(t *testing.T) {
	if cell := table.cells[franzConsumers][plainCluster]; cell.all != nil && cell.all[0] > 4*time.Second {
		t.Errorf("no consumer of franz-go went on early: %s s", cell)
	}

	for _, row := range table.rows() {
		for column, cell := range table.cells[row] {
			limit, name := row.limit(column), fmt.Sprintf("%s, %s %s", column, row.library, row.kind)
			if limit > 0 && row == librdkafkaCommits {
				harness.WantPause(t, name+", the median client", cell.median(), limit)
				limit = longestLibrdkafkaCommit
			}
			if limit > 0 {
				harness.WantPause(t, name, cell.longest(), limit)
			}
			if limit > 0 && cell.unended {
				t.Errorf("%s did not continue: %s s", name, cell)
			}
		}
	}
}
