package fsm

import (
	"container/list"
	"maps"
)

// IdentityLevel is the feature level with SCRAM users and ExpireProducers. From it on every node
// enforces ACLs that name a host.
const IdentityLevel = 4

// ExpireProducers drops a Raft group's producers that have been idle for ProducerExpiryMs. It is an explicit command because
// older builds kept idle producers, and their logs must replay with the same results. The leader proposes it periodically while
// there are producers, which also advances an idle group's replicated clock.
type ExpireProducers struct{}

// HasProducers reports whether a partition remembers a producer.
func (g *Group) HasProducers() bool {
	for _, p := range g.Partitions {
		if len(p.producers) > 0 {
			return true
		}
	}
	return false
}

func (g *Group) expireProducers() Result {
	for _, p := range g.Partitions {
		p.expireProducers(g.ClockMs)
	}
	return Result{}
}

func (p *Partition) expireProducers(nowMs int64) {
	before := len(p.producers)
	for e := p.recent.Back(); e != nil && nowMs-e.Value.(*producer).usedMs > ProducerExpiryMs; e = p.recent.Back() {
		id := e.Value.(*producer).id
		if p.inTransaction(id) { // newer idle producers expire once this transaction has ended
			break
		}
		p.recent.Remove(e)
		delete(p.producers, id)
		p.expiredBelow = max(p.expiredBelow, uint64(id)+1)
	}
	if len(p.producers) < before/2 { // a Go map does not shrink
		kept := make(map[int64]*list.Element, len(p.producers))
		maps.Copy(kept, p.producers)
		p.producers = kept
	}
}

// mayHaveForgotten reports whether a producer that the partition does not know may have written to
// it. Ids grow with time, so a new producer is not mistaken for one that has expired.
func (p *Partition) mayHaveForgotten(id int64) bool {
	return p.forgotProducers || uint64(id) < p.expiredBelow
}

// hasExpiredProducers reports whether any producer has expired. Builds below IdentityLevel cannot decode such a state.
func (g *Group) hasExpiredProducers() bool {
	for _, p := range g.Partitions {
		if p.expiredBelow > 0 {
			return true
		}
	}
	return false
}
