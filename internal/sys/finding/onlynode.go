package finding

// OnlyNodePage is the runbook for a cluster of one that has lost its machine or a disk.
const OnlyNodePage = "docs/operating/lost-machine.md#if-the-cluster-has-one-node"

// OfOnlyNode adapts a finding's next step to a cluster of one, in which no other broker has the records.
func (f Finding) OfOnlyNode() Finding {
	switch f.Kind {
	case NoCompleteReplica:
		return f.WithNext("keep every disk, and start the broker with its files; if it has them, the manual shows how to serve the topic again; " +
			"only if they are lost, restore the backup into a new cluster").
			WithPage(OnlyNodePage)
	case SingleBroker: // a cluster of two would stop when either node fails
		return f.WithNext("keep a backup on another machine; for clients to continue when this one fails, add two nodes").
			WithPage("docs/operating/add-node.md#from-one-node-to-three")
	default:
		return f
	}
}
