// Package brokersettings knows what becomes of each setting of Kafka 2.5 to 4.3 when its broker
// moves behind a node. A setting keeps its effect, or Judge names it with what changes and what to do.
//
// It takes settings as a map, wherever they came from. Notes have no value but a number, because
// any other may be a secret.
package brokersettings

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Treatment says where a setting is in effect after the move.
type Treatment int

const (
	Unknown Treatment = iota
	Own               // at its broker; the new brokers have their own
	Copied            // at all brokers
	Access            // at all brokers, if they know users
	Node              // the nodes' configuration or the broker's new lines take its place
	Idle              // nowhere, and no client can tell
	Lost              // nowhere, or not for clients
)

// row has settings with the same treatment.
type row struct {
	treatment Treatment
	// names are separated by blanks. After NAME=A|B come the values with which nothing changes.
	names    string
	harmless func(value string) bool // the same for values that cannot be listed; may be nil
	change   string                  // what changes and what to do; empty if nothing does
}

// entry is one setting of a row.
type entry struct {
	*row
	same []string
}

var table = index(slices.Concat(changed, kept))

func index(rows []row) map[string]entry {
	all := make(map[string]entry)
	for i := range rows {
		for word := range strings.FieldsSeq(rows[i].names) {
			name, values, _ := strings.Cut(word, "=")
			all[name] = entry{&rows[i], strings.Split(strings.ToLower(values), "|")}
		}
	}
	return all
}

// Names returns the names of all settings in the table.
func Names() []string { return slices.Sorted(maps.Keys(table)) }

// changes reports whether the move changes the effect of a value. An empty one counts as not set.
func (e entry) changes(value string) bool {
	plain := strings.Join(strings.Fields(strings.ToLower(value)), "")
	return e.change != "" && plain != "" && !slices.Contains(e.same, plain) && (e.harmless == nil || !e.harmless(value))
}

func atMost(most int64) func(string) bool {
	return func(v string) bool { n, err := strconv.ParseInt(v, 10, 64); return err == nil && n <= most }
}

func atLeast(least int64) func(string) bool {
	return func(v string) bool { n, err := strconv.ParseInt(v, 10, 64); return err == nil && n >= least }
}

// comesWithKafka reports whether a list has no class of a plug-in.
func comesWithKafka(classes string) bool {
	return !slices.ContainsFunc(strings.Split(classes, ","), func(class string) bool {
		class = strings.TrimSpace(class)
		return !strings.HasPrefix(class, "org.apache.kafka.") && successors[class] == ""
	})
}

const listenerPrefix = "listener.name."

// A listener's setting may have the name of a SASL mechanism before it.
var mechanism = regexp.MustCompile(`^[^.]+\.(sasl\..+|connections\.max\.reauth\.ms)$`)

var (
	// Those of the controller's listener, and of one that is closed.
	ofOtherListener = row{treatment: Own}
	limitOfListener = row{treatment: Lost, change: "A node has one limit for all its listeners: set limits.max_connections. " +
		"Remove this one, because it can only count the node's connections to its broker."}
	unknown      = row{treatment: Unknown}
	unknownLogin = row{treatment: Access, change: "Kafka 2.5 to 4.3 has no such setting. If the brokers know users, the new ones get it too: " +
		"copy the plug-in that reads it."}
)

// lookup finds a setting, also if it is one listener's. listeners are those that the nodes take over.
func lookup(key string, listeners []string) entry {
	name := key
	if strings.HasPrefix(key, listenerPrefix) {
		i := slices.IndexFunc(listeners, func(l string) bool { return strings.HasPrefix(key, listenerPrefix+strings.ToLower(l)+".") })
		if i < 0 {
			return entry{row: &ofOtherListener}
		}
		name = mechanism.ReplaceAllString(key[len(listenerPrefix+strings.ToLower(listeners[i])+"."):], "$1")
		if name == keyConnections {
			return entry{row: &limitOfListener}
		}
	}
	if strings.HasPrefix(name, "config.providers.") {
		name = "config.providers"
	}
	switch e, known := table[name]; {
	case known:
		return e
	case strings.HasPrefix(name, "sasl."):
		return entry{row: &unknownLogin}
	}
	return entry{row: &unknown}
}

// TreatmentOf returns the treatment of a setting. listeners are the names of those that the nodes take over.
func TreatmentOf(key string, listeners []string) Treatment { return lookup(key, listeners).treatment }
