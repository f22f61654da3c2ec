package apply

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const laneStatesPage = "README.md"

// laneRules are the two tables of laneStatesPage, by their first column.
type laneRules struct {
	states       map[string][]string
	needs, never map[string][]string
}

var readLaneRules = sync.OnceValues(func() (laneRules, error) {
	page, err := os.ReadFile(laneStatesPage)
	flags, pairs, _ := strings.Cut(string(page), "## Pairs")

	return laneRules{states: column(flags, 3), needs: column(pairs, 2), never: column(pairs, 3)}, err
})

// column returns the words in one column of a table, for each row that begins with code.
func column(table string, n int) map[string][]string {
	words := make(map[string][]string)
	for row := range strings.Lines(table) {
		if !strings.HasPrefix(row, "| `") {
			continue
		}

		cells := strings.Split(strings.NewReplacer("`", "", ",", "").Replace(row), "|")
		words[strings.TrimSpace(cells[1])] = strings.Fields(cells[n])
	}
	return words
}

// flags returns a lane's state, and its flags by their names on the page.
func (l *lane) flags() (State, map[string]bool) {
	stored, _ := l.a.notes.Returned.Get(l.tp)
	uncomparedKeys := l.a.notes.UncomparedKeys.Has(l.tp)

	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shown.state, map[string]bool{
		"following":          l.source.following,
		"resume":             l.source.resume != nil,
		"compared":           l.progress.compared,
		"txnUnsupported":     l.progress.txnUnsupported,
		"target":             l.copying.target > 0,
		"load":               l.copying.load != nil,
		"keys.due":           l.copying.keys.due,
		"keys.running":       l.copying.keys.running,
		"comparison":         l.copying.comparison != nil,
		"refusal":            l.refusal.current != nil,
		"quarantine.pending": l.quarantine.pending != "",
		"quarantine.index":   l.quarantine.index != 0,
		"uncomparedKeys":     uncomparedKeys,
		"Uncompared":         stored.Uncompared,
		"Suspect":            stored.Suspect,
		"Fault":              stored.Fault != "",
	}
}

// violation describes a combination that the page does not allow. It is empty for a legal one.
func (r laneRules) violation(state State, flags map[string]bool) string {
	for flag, set := range flags {
		if legal := r.states[flag]; set && !slices.Contains(legal, string(state)) && !slices.Contains(legal, "any") {
			return fmt.Sprintf("%s is set in state %s", flag, state)
		}
	}

	for first := range r.needs {
		if state == StateClosed || !flags[first] && first != string(state) {
			continue
		}
		if i := slices.IndexFunc(r.needs[first], func(flag string) bool { return !flags[flag] }); i >= 0 {
			return fmt.Sprintf("%s lacks %s", first, r.needs[first][i])
		}
		if i := slices.IndexFunc(r.never[first], func(flag string) bool { return flags[flag] }); i >= 0 {
			return fmt.Sprintf("%s comes with %s", first, r.never[first][i])
		}
	}
	return ""
}

// wantLegalLanes waits until each lane has reached a legal combination.
func (w *world) wantLegalLanes() {
	w.t.Helper()
	rules, err := readLaneRules()
	if err != nil {
		w.t.Fatal(err)
	}

	timeout := time.After(testWait)
	for _, p := range w.applier.Replicas.Partitions() {
		l := p.(repairLane).l
		for why := rules.violation(l.flags()); why != "" && w.applier.ctx.Err() == nil; why = rules.violation(l.flags()) {
			select {
			case <-time.After(time.Millisecond):
			case <-timeout:
				w.t.Errorf("the lane of %s stays in a combination that %s does not allow: %s", l.tp, laneStatesPage, why)
				return
			}
		}
	}
}

func TestPageOfLaneStatesHasEveryFlag(t *testing.T) {
	rules, err := readLaneRules()
	if err != nil {
		t.Fatal(err)
	}

	w := newWorld(t, 1, nil)
	w.open(1, tpA.Topic, "a", tpA.Partition)
	w.settled()
	state, flags := w.applier.lane(tpA).flags()

	if page, code := slices.Sorted(maps.Keys(rules.states)), slices.Sorted(maps.Keys(flags)); !slices.Equal(page, code) {
		t.Errorf("the page has the flags %q, and a lane has %q", page, code)
	}

	for _, flag := range []string{"target", "keys.due", "comparison", "quarantine.pending", "resume", "compared"} {
		changed := maps.Clone(flags)
		changed[flag] = !changed[flag]
		if rules.violation(state, changed) == "" {
			t.Errorf("a lane in state %s may have %s set to %t", state, flag, changed[flag])
		}
	}
}
