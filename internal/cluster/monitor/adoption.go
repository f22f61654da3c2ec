package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/proxy"
)

// adoption returns the progress of adoption: importing the topics that the brokers had before Lockstep.
func (m *Monitor) adoption(catalog *fsm.Catalog) proxy.Adoption {
	return proxy.Adoption{Unlisted: m.cfg.ListsTopics && catalog.BrokersUnasked(), Waiting: catalog.Adoption.Waiting, Transactional: catalog.Adoption.Transactional}
}

// withOpening adds the adopted topics that clients cannot see yet.
func withOpening(waiting []string, topics *publishedTopics) []string {
	if len(topics.adopting) == 0 {
		return waiting
	}
	return slices.Sorted(slices.Values(slices.Concat(waiting, topics.adopting)))
}
