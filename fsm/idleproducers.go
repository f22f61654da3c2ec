package fsm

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
		if p.producers.len() > 0 {
			return true
		}
	}
	return false
}

func (g *Group) expireProducers() Result {
	for _, p := range g.Partitions {
		p.dropProducers(g.ClockMs - ProducerExpiryMs)
	}
	return Result{}
}

// dropProducers drops the producers that were last used before a time, and have no open transaction.
func (p *Partition) dropProducers(usedBeforeMs int64) {
	var idle []int64
	needed := p.producersInTransactions()
	for pr := range p.producers.oldestFirst() {
		if pr.usedMs >= usedBeforeMs || needed[pr.id] && !p.producers.protected { // older builds stop at a transaction
			break
		}
		if !needed[pr.id] {
			idle = append(idle, pr.id)
		}
	}
	if len(idle) == 0 {
		return
	}

	for _, id := range idle {
		p.producers.remove(id)
		p.expiredBelow = max(p.expiredBelow, uint64(id)+1)
	}
	p.producers.shrink()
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
