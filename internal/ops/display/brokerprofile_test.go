package display

import (
	"strings"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/status"
)

func TestStatusNamesABrokerWithoutTransactions(t *testing.T) {
	var out strings.Builder
	printProfiles(&out, &status.Cluster{Nodes: []status.Node{
		{ID: 1, Broker: status.Broker{Profile: &broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Able: true}}}},
		{ID: 2, Broker: status.Broker{Profile: &broker.Profile{Transactions: broker.TransactionsDisabled()}}}}})
	if !strings.HasPrefix(out.String(), "  broker of node 2: no transactions, because transactions.enabled is false") {
		t.Errorf("%q", out.String())
	}
}
