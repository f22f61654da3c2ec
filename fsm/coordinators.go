package fsm

import "slices"

// AssignCoordinators sets the nodes of coordinator slots. A slot changes only if it still
// has the epoch that the proposer saw.
type AssignCoordinators struct {
	Slots []SlotAssignment `json:"slots"`
}

// SlotAssignment moves one slot to a node.
type SlotAssignment struct {
	Slot  int   `json:"slot"`
	Node  int32 `json:"node"`
	Epoch int64 `json:"epoch"` // that the proposer saw; 0 for a slot never assigned
}

func (c *Catalog) assignCoordinators(a *AssignCoordinators) bool {
	slots := slices.Clone(c.Coordinators)
	if len(slots) == 0 {
		slots = make([]CoordinatorSlot, CoordinatorSlots)
	}
	changed := false
	for _, s := range a.Slots {
		if s.Slot < 0 || s.Slot >= len(slots) || slots[s.Slot].Epoch != s.Epoch {
			continue
		}
		c.counters.coordinatorEpoch++
		slots[s.Slot] = CoordinatorSlot{Node: s.Node, Epoch: c.counters.coordinatorEpoch}
		c.counters.proposalNumbers[s.Slot] = 0 // proposal numbers are not comparable between coordinators
		changed = true
	}
	if changed {
		c.Coordinators = slots
	}
	return changed
}
