package migrate

import (
	"maps"
	"slices"

	"lockstep/internal/adopt/standalone"
)

// sayGroups repeats what the node has noted about groups on its broker.
func (l *departure) sayGroups(groups map[string]standalone.Group) {
	var outdated, streams []string
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if groups[name].Outdated != "" {
			outdated = append(outdated, name)
		}
		if groups[name].Streams {
			streams = append(streams, name)
		}
	}

	if len(outdated) > 0 {
		l.say("Take care: the broker's offsets of these groups were not current, so check them before their consumers start:")
	}
	for _, name := range outdated {
		l.say("  %q: %s", name, groups[name].Outdated)
	}
	l.sayStreamsAdvice(streams)
}
