package monitor

import (
	"encoding/json"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
)

func TestTransactionSupport(t *testing.T) {
	with := func(s broker.TransactionSupport) *announce.Announcement {
		raw, err := json.Marshal(announce.Announcement{Node: 1, FeatureLevel: fsm.TransactionLevel, Broker: announce.BrokerReport{Up: true, Profile: &broker.Profile{Transactions: s}}})
		if err != nil {
			t.Fatal(err)
		}
		a, err := announce.Parse(raw, 1, 0)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	passed := with(broker.TransactionSupport{Examined: true, Able: true})
	for _, c := range []struct {
		second, third *announce.Announcement
		state         fsm.NodeState // of the second
		able, known   bool
		why           string
	}{
		{passed, passed, fsm.NodeMember, true, true, ""},
		{nil, passed, fsm.NodeAwaited, true, true, ""},
		{nil, passed, fsm.NodeMember, false, false, "node 2 is down"},
		{&announce.Announcement{FeatureLevel: fsm.TransactionLevel}, passed, fsm.NodeMember, false, false, "broker of node 2 is down"},
		{with(broker.TransactionSupport{}), passed, fsm.NodeJoining, false, false, "not been examined"},
		{with(broker.TransactionSupport{Reason: "it hangs"}), passed, fsm.NodeMember, false, false, "it hangs"},
		{nil, with(broker.TransactionsDisabled()), fsm.NodeMember, false, true, "node 3 does not support transactions, because transactions.enabled"},
	} {
		able, known, why := transactionSupport([]int32{1, 2, 3}, map[int32]*fsm.CatalogNode{2: {State: c.state}}, map[int32]*announce.Announcement{1: passed, 2: c.second, 3: c.third})
		if able != c.able || known != c.known || !strings.Contains(why, c.why) || able != (why == "") {
			t.Errorf("want %q: able %t, known %t, %q", c.why, able, known, why)
		}
	}
}
