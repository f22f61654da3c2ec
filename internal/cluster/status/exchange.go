package status

import (
	"fmt"

	"lockstep/internal/cluster/monitor"
	"lockstep/internal/sys/finding"
)

// partsOfAnExchange are the causes that every exchange has for a while.
var partsOfAnExchange = []finding.Kind{finding.BrokerDown, finding.Copying, finding.CatchingUp}

// drainedFinding advises lockstep undrain only for a node that is known to have no exchange, which that would cancel.
func drainedFinding(n *Node) finding.Finding {
	if n.Exchange == monitor.ExchangeRunning {
		return finding.New(finding.Exchanging, "node %d is drained, because its broker is being exchanged", n.ID).At(n.ID)
	}

	f := finding.New(finding.Drained, "node %d is drained, and leads only if no other node can", n.ID).At(n.ID)
	if n.Exchange == monitor.ExchangeNone {
		return f.WithNext("when its maintenance is over, run lockstep undrain %d", n.ID)
	}

	f.What += "; the asked node does not know whether its broker is being exchanged"
	return f.WithNext(finding.UndrainUnlessExchanged, n.ID)
}

// duringExchange gives a cause that is a part of an exchange the words and the step of that exchange. Otherwise status would
// advise starting the old broker again.
func duringExchange(n *Node, f finding.Finding) finding.Finding {
	exchange := finding.Describe(finding.Exchanging)
	state, next := "it has not caught up", exchange.Next
	switch f.Kind {
	case finding.BrokerDown:
		state = "nothing listens at its broker.bootstrap_server"
		next = "start the new broker there, keep the old one's files, and run lockstep exchange finish on that machine"
	case finding.Copying:
		state = "the node is filling the new broker"
		next = "do not stop another node, and run lockstep exchange finish on that machine, which waits until the broker has everything"
	}

	f.What = fmt.Sprintf("the broker of node %d is being exchanged, and %s", n.ID, state)
	return f.WithNext("%s", next).WithPage(exchange.Page)
}
