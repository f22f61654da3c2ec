package admin

import (
	"strings"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/status"
)

func TestPageNamesABrokerWithoutTransactions(t *testing.T) {
	for _, s := range []broker.TransactionSupport{{}, {Examined: true, Able: true}, {Examined: true, Reason: "a right is missing"}} {
		n := &status.Node{Broker: status.Broker{Profile: &broker.Profile{AppendMode: broker.Pipelined, Transactions: s}}}
		if note := brokerNote(n.Broker); !strings.HasSuffix(note, s.Reason) || (note == "") != (s.Reason == "") {
			t.Errorf("%+v: %q", s, note)
		}
	}
}
