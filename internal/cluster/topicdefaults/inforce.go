package topicdefaults

import (
	"maps"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/quorum"
)

// safetyCritical are the topic configs for which a wrong default can lose records.
var safetyCritical = []string{kafkaconfig.CleanupPolicy, kafkaconfig.DeleteRetentionMs, kafkaconfig.MaxCompactionLagMs, kafkaconfig.MinCompactionLagMs,
	kafkaconfig.MinInSyncReplicas, kafkaconfig.RetentionBytes, kafkaconfig.RetentionMs}

// report is what a node sends about its own broker. Peers never forward it.
type report struct {
	// Revision is the revision of the catalog's defaults just before the broker was queried.
	Revision uint64 `json:"revision"`
	// Dynamic are the broker's dynamic defaults, by broker config name.
	Dynamic map[string]string `json:"dynamic,omitempty"`
}

// has reports whether the broker is known to have a dynamic default. An empty value is a value too.
func (r *report) has(name, value string) bool {
	if r == nil {
		return false
	}

	own, set := r.Dynamic[name]
	return set && own == value
}

// knowledge is the input for computing the defaults: kept is the catalog's copy (Set: cluster-wide dynamic configs; InForce:
// the effective values), and nodes has each broker's settings.
type knowledge struct {
	kept    fsm.Defaults
	brokers []int32
	nodes   map[int32]map[string]string
	reports map[int32]*report
}

// knowledge collects the known settings of the members. d.mu is held.
func (d *Defaults) knowledge(members, brokers []int32) knowledge {
	k := knowledge{kept: d.kept, brokers: brokers, nodes: make(map[int32]map[string]string), reports: maps.Clone(d.reports)}
	for _, id := range members {
		if settings, ok := d.nodes[id]; ok {
			k.nodes[id] = settings
		}
	}
	k.inherit()
	return k
}

// settingsOf returns a broker's settings as they will be once it has applied the cluster-wide configs.
func (k knowledge) settingsOf(node int32) map[string]string {
	out := make(map[string]string)
	maps.Copy(out, k.nodes[node])
	for name, value := range k.kept.Set {
		r := k.reports[node]
		if topics, ok := synonyms.TopicSettingOf(name); ok && !r.has(name, value) {
			out[topics] = strings.TrimSpace(value)
		}
	}
	return out
}

// reported merges the brokers' settings. For safetyCritical configs the result retains at least as much as the cluster-wide value.
func (k knowledge) reported() map[string]string {
	all := make(map[int32]map[string]string)
	for id := range k.nodes {
		if slices.Contains(k.brokers, id) {
			all[id] = k.settingsOf(id)
		}
	}
	out := merge(all)
	for _, name := range safetyCritical {
		if value, set := k.kept.Set[synonyms.BrokerSettingOf(name)]; set {
			keepAtLeast(out, name, strings.TrimSpace(value))
		}
	}
	return out
}

// keepAtLeast merges value into a setting, choosing whichever retains more data.
func keepAtLeast(settings map[string]string, name, value string) {
	if other, ok := settings[name]; ok {
		value = mergeValues(name, []string{other, value})
	}
	settings[name] = value
}

// defaults returns the topic defaults. deferred names the broker configs for which the catalog's value overrides the brokers',
// because no majority of the brokers has reported a value.
func (k knowledge) defaults() (all map[string]string, deferred []string) {
	all = k.reported()
	for _, name := range safetyCritical {
		value, ok := k.kept.InForce[name]
		if !ok {
			continue
		}
		reported := all[name]
		keepAtLeast(all, name, value)
		if all[name] != reported && !k.majority(func(id int32) bool { return k.hasSetting(id, name) }) {
			deferred = append(deferred, synonyms.BrokerSettingOf(name))
		}
	}
	return all, deferred
}

func (k knowledge) hasSetting(node int32, name string) bool {
	_, hasSetting := k.settingsOf(node)[name]
	return hasSetting
}

// fresh reports whether a broker was queried after the last change of the catalog's defaults.
func (k knowledge) fresh(node int32) bool {
	return k.reports[node] != nil && k.reports[node].Revision == k.kept.Revision
}

func (k knowledge) count(is func(node int32) bool) (n int) {
	for _, id := range k.brokers {
		if is(id) {
			n++
		}
	}
	return n
}

func (k knowledge) majority(is func(node int32) bool) bool { return quorum.Includes(k.brokers, is) }

// next returns the defaults to store in the catalog. One broker is enough to retain more data. Retaining less needs fresh
// reports from a majority, and no known broker that retains more.
func (k knowledge) next() fsm.Defaults {
	next := k.kept
	reported := k.reported()
	next.InForce = k.inherited()
	next.Bans = k.remainingBans()
	for _, name := range safetyCritical {
		if value, ok := reported[name]; ok {
			next.InForce[name] = value
		}
		if was, ok := k.kept.InForce[name]; ok && !k.majority(func(id int32) bool { return k.fresh(id) && k.hasSetting(id, name) }) {
			keepAtLeast(next.InForce, name, was)
		}
	}
	if !next.TakenOver && k.count(k.fresh) == len(k.brokers) {
		next.Set = k.defaultsToImport(reported)
		next.TakenOver = true
	}
	return next
}

// defaultsToImport picks the brokers' dynamic defaults to import into the catalog: those that every broker can be given without
// changing any topic. So a value that only one broker has is imported if it is the effective one.
func (k knowledge) defaultsToImport(reported map[string]string) map[string]string {
	set := make(map[string]string)
	for _, id := range slices.Sorted(slices.Values(k.brokers)) {
		for name, value := range k.reports[id].Dynamic {
			has := func(other int32) bool { v, ok := k.reports[other].Dynamic[name]; return ok && v == value }
			take := k.majority(has)
			if topics, ok := synonyms.TopicSettingOf(name); ok {
				take = k.count(has) == len(k.brokers) || slices.Equal(items(value), items(reported[topics]))
			}
			if take && replicable(name) {
				set[name] = value
			}
		}
	}
	return set
}

// items returns the sorted items of a list, which may be a single value.
func items(list string) []string {
	return slices.Sorted(slices.Values(splitList(list)))
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

// replicable reports whether a broker config is stored in the catalog. Configs that may be secret, or that name a file, a
// class or a listener of one machine, are not.
func replicable(name string) bool {
	if slices.Contains(goneInKafka4, name) {
		return false
	}
	return synonyms.IsSharedSetting(name) || slices.ContainsFunc([]string{"log.", "num.", "max.connection", "background.threads"},
		func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
