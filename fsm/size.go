package fsm

// lastBatchSize is the most that one of LastBatches takes as JSON.
const lastBatchSize = 140

// Size returns an upper estimate of the encoded state's bytes, and the consumer groups' share. It visits every committed offset.
func (g *Group) Size() (all, consumerGroups int) {
	all = 256 + g.SharePartitions.Size()
	if c := g.Catalog; c != nil {
		all += 100*(len(c.Access.ACLs)+len(c.Access.Quotas)+len(c.Lost)) + c.Transactions.Size() + len(c.Backup.Text)
		for _, t := range c.Topics {
			all += 256 + len(t.Name) + len(t.RestoredFrom) + 4*len(t.Groups) + lastBatchSize*t.LastBatches.Count()
			for name, value := range t.Config {
				all += 8 + len(name) + 2*len(value)
			}
		}
		for _, t := range c.names.finalEnds {
			all += 64 + len(t.Name) + 20*len(t.Ends) + lastBatchSize*t.LastBatches.Count()
		}
		for _, part := range c.reservedParts() {
			all += part.size()
		}
		consumerGroups = c.Consumers.Size()
	}
	for _, p := range g.Partitions {
		all += 128 + 16*len(p.HashPoints) + 24*len(p.Spans) + 48*p.producers.len()
	}
	return all + consumerGroups, consumerGroups
}
