package adopt

import (
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// addGroupConfigs adds the configs of the groups that read the topic. The cluster's first topic imports all group configs; later
// ones do not, which would resurrect deleted ones.
func (a *Adopter) addGroupConfigs(command *fsm.AdoptTopic, all []consumers.GroupConfig) {
	first := false
	reads := make(map[string]bool)
	for _, o := range command.Offsets {
		reads[string(o.Group)] = true
	}
	a.node.Catalog().Read(func(g *fsm.Group) { first = len(g.Catalog.Topics) == 0 })
	command.GroupConfigs = slices.DeleteFunc(slices.Clone(all), func(config consumers.GroupConfig) bool { return !first && !reads[string(config.Group)] })
}
