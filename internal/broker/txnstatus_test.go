package broker

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/testkit/brokertest"
)

// Two producers interleave. The broker's own coordinator ends their transactions.
func TestFatesAndOpenTransactions(t *testing.T) {
	_, addr := brokertest.New(t)
	ctx, r, a := brokertest.Context(t), newReader(t, addr), newAdmin(t, addr)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := a.CreateTopic(ctx, "paid", 1, nil)
	must(err)
	begin := func(cl *kgo.Client) {
		must(cl.BeginTransaction())
		must(cl.ProduceSync(ctx, kgo.StringRecord("v")).FirstErr())
	}
	var clients []*kgo.Client
	for _, id := range []string{"one", "two"} {
		cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID(id), kgo.DefaultProduceTopic("paid"))
		must(err)
		defer cl.Close()
		clients = append(clients, cl)
		begin(cl)
	}
	must(clients[0].EndTransaction(ctx, kgo.TryAbort))
	begin(clients[0])
	must(clients[0].EndTransaction(ctx, kgo.TryCommit))
	must(clients[1].EndTransaction(ctx, kgo.TryCommit))
	begin(clients[1])
	statusesAre := func(want ...TxnStatus) {
		t.Helper()
		for from := range int64(len(want)) {
			var got []TxnStatus
			must(r.BatchesWithTxnStatus(ctx, "paid", 0, from, 99, func(_ []byte, f TxnStatus) error { got = append(got, f); return nil }))
			if !slices.Equal(got, want[from:]) {
				t.Errorf("from offset %d: %q, want %q", from, got, want[from:])
			}
		}
	}
	statusesAre(Aborted, Committed, Committed, Committed, Committed, Committed, Open)
	producers, err := a.Producers(ctx, "paid", 1)
	if err != nil || !slices.ContainsFunc(producers, func(p Producer) bool { return p.OpenFrom == 6 }) {
		t.Errorf("producers: %+v, %v", producers, err)
	}
	if open, err := a.CoordinatedTransactions(ctx, "paid"); err != nil || len(open) != 1 || open[0].ID != "two" {
		t.Errorf("the coordinator's transactions: %+v, %v", open, err)
	}
	must(a.AbortOpen(ctx, "paid", 1))
	statusesAre(Aborted, Committed, Committed, Committed, Committed, Committed, Aborted, Committed)
}
