package verify

import (
	"maps"
	"slices"

	"lockstep/internal/admin"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
)

// Equal batches and markers are not enough: each broker computes the aborted records and the last stable offset on its own, and
// read_committed consumers depend on both.

func (c *comparison) noteTransactions(i *admin.PartitionInfo) {
	c.stable = max(c.stable, i.End-i.Unstable)
	c.flat = c.flat || i.Unhashed > i.Start || i.Unhashed > 0 && i.KeepsDeleted
}

// byRecords reports whether the brokers may have the same records in different batches.
func (c *comparison) byRecords() bool { return c.gaps.some || c.flat }

// compareTxnStatus compares the transaction status of the logs' current batch, where it is decided.
func (p *Partition) compareTxnStatus(offset int64, logs []*log) {
	with := func(f broker.TxnStatus) int {
		return slices.IndexFunc(logs, func(l *log) bool { return l.cur.TxnStatus == f })
	}
	aborted := with(broker.Aborted)
	kept := with(broker.Committed)
	if aborted >= 0 && kept >= 0 {
		p.differ(offset, "the record there is aborted on node %d, and committed on node %d", logs[aborted].node, logs[kept].node)
	}
}

// checkStable checks each broker's last stable offset: it is at least what was committed before the brokers were
// read, and at most what its node has committed afterwards.
func (r *run) checkStable(fsms map[int32]state) {
	for k, p := range r.parts {
		for _, node := range slices.Sorted(maps.Keys(p.run.heads)) {
			head := p.run.heads[node]
			i, known := fsms[node][k]
			switch stable := i.End - i.Unstable; {
			case !head.Transactions || !known:
			case head.End >= p.run.committed && head.Stable < p.run.stable:
				p.differ(head.Stable, "the broker of node %d keeps a transaction open there, though all below offset %d have ended", node, p.run.stable)
			case head.Stable > stable && !repair.StableFits(head.Stable, stable, max(head.Start, i.Start, head.FlatEnd)):
				p.differ(stable, "a transaction is open there, but the broker of node %d has the stable offset %d", node, head.Stable)
			}
		}
	}
}
