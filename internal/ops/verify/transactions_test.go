package verify

import (
	"strings"
	"testing"

	"lockstep/internal/broker"
)

func TestTransactionsAreCompared(t *testing.T) {
	byRecords := func(nodes []*fakeNode) {
		for _, n := range nodes {
			n.info.Unhashed = 8
			for i := range n.batches {
				withRecords(&n.batches[i])
			}
		}
	}
	// The batch at offset 3 is aborted, and a transaction is open from offset 8 on.
	for name, c := range map[string]struct {
		edit func(nodes []*fakeNode)
		want string
	}{
		"the same":             {func([]*fakeNode) {}, ""},
		"decided on one first": {func(n []*fakeNode) { n[0].batches[3].TxnStatus = broker.Aborted }, ""},
		"published":            {func(n []*fakeNode) { n[1].batches[1].TxnStatus = broker.Committed }, "offset 3: the record there is aborted on node 1, and committed on node 2"},
		"published in a flat copy": {func(n []*fakeNode) {
			byRecords(n)
			n[1].batches[1].TxnStatus = broker.Committed
		}, "offset 3: the record there is aborted on node 1, and committed on node 2"},
		"a flat copy": {func(n []*fakeNode) {
			byRecords(n)
			n[1].batches[1].TxnStatus, n[1].batches[1].CRC = broker.Committed, 5
			withRecords(&n[1].batches[1], 3)
		}, ""},
		"a flat copy that lacks a record": {func(n []*fakeNode) {
			byRecords(n)
			withRecords(&n[1].batches[2], 5)
		}, "offset 5: "},
		"left open":           {func(n []*fakeNode) { n[2].head.Stable = 3 }, "offset 3: the broker of node 3 keeps a transaction open"},
		"ended by the broker": {func(n []*fakeNode) { n[2].head.Stable = 10 }, "offset 8: a transaction is open there, but the broker of node 3"},
		"open in a flat part": {func(n []*fakeNode) { n[2].head.Stable, n[2].head.FlatEnd = 10, 9 }, ""},
	} {
		nodes := three(t)
		for _, n := range nodes {
			n.head.Transactions, n.head.Stable, n.info.Unstable = true, 8, 2
			n.batches[1].TxnStatus, n.batches[3].TxnStatus = broker.Aborted, broker.Open
		}
		c.edit(nodes)
		r := check(t, nodes, nil)
		if r.Identical != (c.want == "") || !strings.Contains(strings.Join(r.Problems, "\n"), c.want) {
			t.Errorf("%s: %q, want %q", name, r.Problems, c.want)
		}
	}
}
