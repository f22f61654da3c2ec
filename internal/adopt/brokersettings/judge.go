package brokersettings

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Move describes an existing broker that is to be put behind a node, and the size of the future cluster.
type Move struct {
	Settings  map[string]string // those that are set, with the values of their config providers
	Listeners []string          // names of the listeners that the nodes take over
	Nodes     int
	// TopicBatch is the largest max.message.bytes that a topic sets, 0 if none is known.
	TopicBatch int64
	Sets       []string // the operator's key=value for the nodes, which override all others
}

// Verdict has the settings that preserve a broker's behaviour, and notes on what changes.
type Verdict struct {
	Sets  []string          // key=value for every node
	Lines map[string]string // for every broker, the first included
	Notes []string
}

// Judge decides how each setting of a broker carries over to the cluster.
func Judge(m Move) Verdict {
	j := &judge{move: m, verdict: Verdict{Lines: make(map[string]string)}}
	j.nodeSettings()
	j.sizes()
	j.noteChanges()
	return j.verdict
}

type judge struct {
	move    Move
	verdict Verdict
}

func (j *judge) set(format string, args ...any) {
	j.verdict.Sets = append(j.verdict.Sets, fmt.Sprintf(format, args...))
}

func (j *judge) note(format string, args ...any) {
	j.verdict.Notes = append(j.verdict.Notes, fmt.Sprintf(format, args...))
}

// If a line continuation is missing, the rest of a password or key parses as a setting's name. So notes only print names that
// match this pattern.
var looksLikeName = regexp.MustCompile(`^([a-z][a-z0-9_-]*(\.[\w$-]+)+|port|[A-Z]+(_[A-Z0-9]+)+)$`)

// noteChanges adds a note for each table row whose settings change their effect, and for unknown settings.
func (j *judge) noteChanges() {
	var rows []*row
	named := make(map[*row][]string)
	hidden := 0
	for _, key := range slices.Sorted(maps.Keys(j.move.Settings)) {
		value := j.move.Settings[key]
		switch e := lookup(key, j.move.Listeners); {
		case e.treatment == Unknown && (value == "" || !looksLikeName.MatchString(key)):
			hidden++
		case e.treatment == Unknown || e.changes(value):
			if named[e.row] == nil && e.treatment != Unknown {
				rows = append(rows, e.row)
			}
			named[e.row] = append(named[e.row], key)
		}
	}
	for _, r := range rows {
		j.note("%s: %s", strings.Join(named[r], ", "), r.change)
	}
	if keys := named[&unknown]; keys != nil {
		j.note("%s: Kafka 2.5 to 4.4 has no such setting, and the new brokers do not get it. If a plug-in or another release reads it, "+
			"check whether it works behind a node, and copy it yourself.", strings.Join(keys, ", "))
	}
	if hidden > 0 {
		j.note("Lines that are not Kafka settings, and are not shown because they may be parts of a secret: %d. Look for an unknown name "+
			"without a value, and for a missing backslash at the end of a line.", hidden)
	}
}
