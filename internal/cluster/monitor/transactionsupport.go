package monitor

import (
	"cmp"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

// TransactionSupport reports whether all members' brokers support transactions. If a broker failed its
// examination, or its node disables them, known is true and able false. If a broker is down or not probed yet,
// known is false. why names that node. Any goroutine.
func (m *Monitor) TransactionSupport() (able, known bool, why string) {
	_, nodes := m.node.CatalogNodes()
	return transactionSupport(m.node.WithBroker(m.node.ListedNodes(nodes)), nodes, m.Announcements())
}

func transactionSupport(members []int32, nodes map[int32]*fsm.CatalogNode, announced map[int32]*announce.Announcement) (able, known bool, why string) {
	for _, id := range members {
		a := announced[id]
		node := "node " + fmt.Sprint(id)
		switch {
		case nodes[id] != nil && nodes[id].State == fsm.NodeAwaited: // no member yet
		case a == nil:
			why = cmp.Or(why, node+" is down")
		case a.Broker.Profile == nil:
			why = cmp.Or(why, "the broker of "+node+" is down")
		default:
			t := a.Broker.Profile.Transactions
			if t.Examined && !t.Able {
				return false, true, "the broker of " + node + " does not support transactions, because " + t.Reason
			}
			if !t.Able {
				why = cmp.Or(why, "the broker of "+node+" is not known to support transactions, because "+cmp.Or(t.Reason, "it has not been examined yet"))
			}
		}
	}
	return why == "", why == "", why
}
