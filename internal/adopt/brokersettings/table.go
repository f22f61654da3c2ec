// Package brokersettings knows what happens to each setting of Kafka 2.5 to 4.4 when the broker is put behind a node (the
// "move"). Each setting is in one of three lists. It keeps its effect (kept), or Judge reports a harmless change (changed), or
// the migration stops until the operator gives the setting up (protections).
//
// Notes only quote numeric values, because any other value may be a secret.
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
	Own               // stays on this broker; new brokers use their own value
	Copied            // copied to all brokers
	Access            // copied to all brokers if they authenticate clients
	Node              // replaced by a node setting, or by a setting that init gives the broker
	Idle              // has no effect, and clients notice no difference
	Lost              // no longer applies to clients
)

// row has settings with the same treatment.
type row struct {
	treatment Treatment
	// names are separated by spaces. In NAME=A|B, A and B are the values whose effect does not change.
	names    string
	harmless func(value string) bool // the same for values that cannot be listed; may be nil
	change   string                  // what changes and what to do; empty if nothing does
	// noWeaker finds the values of a protection that the cluster's own rule is at least as safe as. It may be nil.
	noWeaker func(value string) bool
}

// entry is one setting of a row.
type entry struct {
	*row
	same     []string
	protects bool
}

var table = index()

func index() map[string]entry {
	all := make(map[string]entry)
	add := func(rows []row, protects bool) {
		for i := range rows {
			for word := range strings.FieldsSeq(rows[i].names) {
				name, values, _ := strings.Cut(word, "=")
				all[name] = entry{&rows[i], strings.Split(strings.ToLower(values), "|"), protects}
			}
		}
	}

	add(kept, false)
	add(changed, false)
	add(protections, true)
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

// comesWithKafka reports whether all classes in a comma-separated list ship with Kafka.
func comesWithKafka(classes string) bool {
	return !slices.ContainsFunc(strings.Split(classes, ","), func(class string) bool {
		class = strings.TrimSpace(class)
		return !strings.HasPrefix(class, "org.apache.kafka.") && successors[class] == ""
	})
}

const listenerPrefix = "listener.name."

// mechanism matches a per-listener setting that is prefixed with a SASL mechanism.
var mechanism = regexp.MustCompile(`^[^.]+\.(sasl\..+|connections\.max\.reauth\.ms)$`)

var (
	// For settings of listeners that the nodes do not take over: the controller's, and those that are closed.
	ofOtherListener = row{treatment: Own}
	limitOfListener = row{treatment: Lost, change: "A node has one limit for all its listeners: set limits.max_connections. " +
		"Remove this one, because it can only count the node's connections to its broker."}
	unknown      = row{treatment: Unknown}
	unknownLogin = row{treatment: Access, change: "Kafka 2.5 to 4.4 has no such setting. If the brokers have users, the new ones get " +
		"it too: copy the plug-in that reads it."}
)

// lookup finds a setting's entry, ignoring a listener.name. prefix. listeners are the listeners that the nodes take over.
func lookup(key string, listeners []string) entry {
	name := key
	if strings.HasPrefix(key, listenerPrefix) {
		i := slices.IndexFunc(listeners, func(l string) bool { return strings.HasPrefix(key, listenerPrefix+strings.ToLower(l)+".") })
		if i < 0 {
			return entry{row: &ofOtherListener}
		}
		name = mechanism.ReplaceAllString(key[len(listenerPrefix+strings.ToLower(listeners[i])+"."):], "$1")
		if name == keyConnections {
			return entry{row: &limitOfListener, same: []string{"2147483647"}, protects: true}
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
