package status

import (
	"fmt"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

// partsOfAnExchange are the causes that normally appear for a while when a node's broker is exchanged for an empty one.
var partsOfAnExchange = []finding.Kind{finding.BrokerDown, finding.Copying, finding.CatchingUp}

// drainedFinding reports a drained node. Because lockstep undrain cancels a broker exchange, the finding advises it directly only if
// the node is known to have no exchange.
func drainedFinding(n *Node) finding.Finding {
	if n.Exchange == announce.ExchangeRunning {
		return finding.New(finding.Exchanging, "node %d is drained, because its broker is being exchanged", n.ID).At(n.ID)
	}

	f := finding.New(finding.Drained, "node %d is drained, and leads only if no other node can", n.ID).At(n.ID)
	if n.Exchange == announce.ExchangeNone {
		return f.WithNext("when its maintenance is over, run lockstep undrain %d", n.ID)
	}

	f.What += "; the asked node does not know whether its broker is being exchanged"
	return f.WithNext(finding.UndrainUnlessExchanged, n.ID)
}

// duringExchange rewrites a cause that is an expected part of a broker exchange, so that it gives the next step of the exchange.
// Otherwise status would advise starting the old broker again.
func duringExchange(n *Node, f finding.Finding) finding.Finding {
	exchange := finding.Describe(finding.Exchanging)
	state := "it has not caught up"
	next := exchange.Next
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
