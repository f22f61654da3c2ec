package finding

// OnlyNodePage is the runbook for a cluster of one that has lost its machine or a disk.
const OnlyNodePage = "docs/operating/lost-machine.md#if-the-cluster-has-one-node"

// stepsOfOnlyNode replace the default steps that speak of other nodes. A finding's own step is more specific, and stays.
var stepsOfOnlyNode = map[Kind]string{
	LimitReached:    "raise that limit, and restart the node",
	LimitNear:       "raise that limit, and restart the node",
	BackupNode:      "check the node's backup settings with lockstep doctor",
	LogGrowing:      "check the broker, before the disk of data_dir is full",
	ProducersSlowed: "start the broker if it is down, or find out why it is slow",
	Lagging:         "if the lag does not shrink, check the machine's disk and CPU",
	BadReplica:      "keep the broker's data, because no other broker has a replica",
	DataDirDeleted: "do not stop the node, which writes the files again by itself; if it cannot, move away any files that have taken " +
		"their place, and check that disk's space and permissions",
}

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
	}

	if next, ok := stepsOfOnlyNode[f.Kind]; ok && f.Next == Describe(f.Kind).Next {
		f.Next = next
	}
	return f
}
