package node

// DelayWrites gives a process the disk of a simulator; see raftnode.Node.DelayWrites. Call it before Open.
func DelayWrites(p Process, wait func(syncs int)) {
	switch p := p.(type) {
	case *Node:
		p.raft.DelayWrites(wait)
	case *witness:
		p.raft.DelayWrites(wait)
	}
}
