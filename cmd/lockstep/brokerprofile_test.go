package main

import (
	"strings"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/monitor"
)

func TestStatusNamesABrokerWithoutTransactions(t *testing.T) {
	var out strings.Builder
	printProfiles(&out, &monitor.Status{Nodes: []monitor.NodeStatus{
		{ID: 1, Broker: monitor.BrokerStatus{Profile: &broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Able: true}}}},
		{ID: 2, Broker: monitor.BrokerStatus{Profile: &broker.Profile{Transactions: broker.TransactionsDisabled()}}}}})
	if !strings.HasPrefix(out.String(), "  broker of node 2: no transactions, because transactions.enabled is false") {
		t.Errorf("%q", out.String())
	}
}
