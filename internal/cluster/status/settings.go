package status

import (
	"maps"
	"slices"
	"strings"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// addDifferentSettings names the settings that should be the same on all nodes, and are not. A node that
// does not announce a setting is not compared.
func (s *Cluster) addDifferentSettings(announced map[int32]*announce.Announcement) {
	values := map[string][]string{}
	first := map[string]string{}
	differs := map[string]bool{}
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		for line := range strings.SplitSeq(announced[id].Settings, "\n") {
			key, value, ok := strings.Cut(line, "=")
			if !ok {
				continue
			}
			if values[key] == nil {
				first[key] = value
			} else if value != first[key] {
				differs[key] = true
			}
			values[key] = append(values[key], value+" on node "+itoa(id))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(differs)) {
		s.add(finding.New(finding.SettingsDiffer, "%s differs (%s)", key, strings.Join(values[key], ", ")))
	}
}
