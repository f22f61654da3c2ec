package statesize

import (
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
)

// usage compares the state's memory with a limit. Each room method returns how many bytes the state may grow before some requests
// are refused. One part of the state is limited only if that part is large itself, so that a burst of producers cannot make
// consumers fail, or the reverse.
type usage struct {
	fsm.Memory
	limit int
}

func (u usage) others() int { return u.Total() - u.Producers }

// room returns the growth until the total has reached a limit and a part has used up its share.
func (u usage) room(limit, leftOfShare int) int {
	return max(limit-u.Total(), leftOfShare)
}

func (u usage) roomForProducers() int { return u.room(u.limit, u.limit/4-u.Producers) }

func (u usage) roomForGroups() int { return u.room(u.limit, u.limit/2-u.others()) }

// roomInCatalog has the highest limit, because reaching it also stops applications that are already running.
func (u usage) roomInCatalog() int { return u.room(u.limit/4*5, u.limit/2-u.others()) }

// nextMeasurement returns the growth after which the state must be measured again.
func (u usage) nextMeasurement() int {
	least := u.limit / 4
	for _, room := range []int{u.roomForProducers(), u.roomForGroups(), u.roomInCatalog()} {
		if room > 0 {
			least = min(least, room)
		}
	}
	return max(least, u.limit/64)
}

// excessProducers returns how many producers should be evicted.
func (u usage) excessProducers() int {
	return max(0, min(u.Total()-u.limit/4*3, u.Producers-u.limit/8)) / fsm.ProducerMemory
}

// findings warns according to the node's own limit, which may be below the limit that it enforces.
func (u usage) findings(ownLimit int) []finding.Finding {
	if 2*u.Total() < ownLimit {
		return nil
	}

	kind := finding.LimitNear
	if u.Total() >= u.limit {
		kind = finding.LimitReached
	}

	next := "raise limits.memory_budget on all nodes"
	if u.Producers > u.others() {
		next += ", or let applications reuse their producers"
	}

	return []finding.Finding{finding.New(kind, "the replicated state takes %d MiB of memory (producers %d, groups %d, transactions %d, topics %d), and the limit is %d MiB: %s",
		u.Total()>>20, u.Producers>>20, u.Groups>>20, u.Transactions>>20, u.Topics>>20, ownLimit>>20, u.consequence(ownLimit)).WithNext("%s", next)}
}

func (u usage) consequence(ownLimit int) string {
	var refused string
	switch {
	case u.roomInCatalog() <= 0:
		refused = "new topics, members, offsets and transactions are refused"
	case u.roomForGroups() <= 0:
		refused = "new consumer groups are refused"
	case u.roomForProducers() <= 0:
		return "new producers must wait"
	case u.limit > ownLimit:
		return fmt.Sprintf("the other nodes allow %d MiB", u.limit>>20)
	default:
		return "idle producers are evicted above three quarters of the limit, and new producers or groups are refused at the limit"
	}

	if u.roomForProducers() <= 0 {
		refused += ", and new producers must wait"
	}
	return refused
}
