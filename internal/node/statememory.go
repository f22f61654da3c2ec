package node

// OnStateMemory has f called with the bytes of the replicated state after each measurement. Call it before Open.
func (n *Node) OnStateMemory(f func(bytes int)) { n.parts.StateSize.OnMeasured = f }

func (w *witness) OnStateMemory(f func(bytes int)) { w.parts.StateSize.OnMeasured = f }
