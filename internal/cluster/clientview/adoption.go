package clientview

import (
	"slices"

	"lockstep/fsm"
	"lockstep/proxy"
)

// adoption returns the progress of adoption: importing the topics that the brokers had before Lockstep.
func (pb *Publisher) adoption(catalog *fsm.Catalog) proxy.Adoption {
	return proxy.Adoption{Unlisted: pb.cfg.ListsTopics && catalog.BrokersUnasked(), Waiting: catalog.Adoption.Waiting, Transactional: catalog.Adoption.Transactional}
}

// withOpening adds the adopted topics that clients cannot see yet.
func withOpening(waiting, adopting []string) []string {
	if len(adopting) == 0 {
		return waiting
	}
	return slices.Sorted(slices.Values(slices.Concat(waiting, adopting)))
}
