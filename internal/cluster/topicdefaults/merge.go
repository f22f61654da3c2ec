package topicdefaults

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/kafkaconfig"
)

// merge computes the topic defaults from all brokers' settings. Where they differ, it picks the value that deletes and rejects
// least: the largest number, the cleanup policies common to all, and for other strings the value of the lowest node id.
// min.insync.replicas also takes the largest value, which rejects more, so that no write is less durable than any broker's
// config demands.
func merge(nodes map[int32]map[string]string) map[string]string {
	byName := make(map[string][]string)
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		for name, value := range nodes[id] {
			byName[name] = append(byName[name], value)
		}
	}
	out := make(map[string]string, len(byName))
	maps.DeleteFunc(byName, func(name string, _ []string) bool { return !isSetting(name) })
	for name, values := range byName {
		out[name] = mergeValues(name, values)
	}
	return out
}

// mergeValues returns the default for one setting.
func mergeValues(name string, values []string) string {
	if name == kafkaconfig.CleanupPolicy {
		return commonItems(values)
	}
	most := values[0]
	for _, v := range values[1:] {
		a, errA := strconv.ParseFloat(most, 64)
		b, errB := strconv.ParseFloat(v, 64)
		if errA != nil || errB != nil {
			return values[0]
		}
		if unlimited(name, b) || b > a && !unlimited(name, a) {
			most = v
		}
	}
	return most
}

// unlimited says whether a number stands for no limit.
func unlimited(name string, n float64) bool { return n < 0 && strings.HasPrefix(name, "retention.") }

// commonItems returns the items that all lists have, in the order of the first one.
func commonItems(lists []string) string {
	var out []string
	for item := range strings.SplitSeq(lists[0], ",") {
		in := func(list string) bool {
			return slices.ContainsFunc(strings.Split(list, ","), func(s string) bool { return strings.TrimSpace(s) == strings.TrimSpace(item) })
		}
		if !slices.ContainsFunc(lists, func(list string) bool { return !in(list) }) {
			out = append(out, strings.TrimSpace(item))
		}
	}
	return strings.Join(out, ",")
}
