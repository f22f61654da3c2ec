package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

func TestWhichTransactionsHang(t *testing.T) {
	// Producer 7 has open records of epoch 3 in both partitions. The coordinator's log names only partition 1.
	for name, c := range map[string]struct {
		state kmsg.TransactionState
		epoch int16
		want  []int32
	}{
		"it is ongoing":                   {kmsg.TransactionStateOngoing, 3, []int32{0}},
		"its commit has raised the epoch": {kmsg.TransactionStatePrepareCommit, 4, []int32{0}},
		"it was completed":                {kmsg.TransactionStateCompleteCommit, 3, []int32{0, 1}},
		"the next one is ongoing":         {kmsg.TransactionStateOngoing, 4, []int32{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, addr := brokertest.NewEmbedded(t)
			if err := cluster.CreateTopic(transactionsLog, 1, nil); err != nil {
				t.Fatal(err)
			}
			s := mustSession(t, newAppender(t, Config{BootstrapServer: addr}))
			appendAll(t, s, stateRecord(t, 0, "books", c.epoch, c.state), inTransaction(0, 7, 3), inTransaction(1, 7, 3))
			a := newAdmin(t, addr)
			asKafka25(t, a) // the embedded coordinator knows nothing of that log

			all, err := a.HangingTransactions(brokertest.Context(t))
			var got []int32
			for _, h := range all {
				got = append(got, h.Partition)
			}
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("transactions hang in the partitions %v, want %v: %v", got, c.want, err)
			}
		})
	}
}

// openTransaction returns a producer with the transactional id books.
func openTransaction(t *testing.T, addr string) *kgo.Client {
	t.Helper()
	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("books"), kgo.DefaultProduceTopic(brokertest.Topic))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(producer.Close)

	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(brokertest.Context(t), kgo.StringRecord("1")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return producer
}

func TestATransactionThatEndsMeanwhileDoesNotHang(t *testing.T) {
	cluster, addr := brokertest.New(t)
	producer, ctx := openTransaction(t, addr), brokertest.Context(t)
	cluster.ControlKey(int16(kmsg.ListTransactions), func(kmsg.Request) (kmsg.Response, error, bool) {
		cluster.DropControl()
		cluster.SleepControl(func() {
			if err := producer.EndTransaction(ctx, kgo.TryCommit); err != nil {
				t.Error(err)
			}
		})
		return nil, nil, false
	})

	if all, err := newAdmin(t, addr).HangingTransactions(ctx); err != nil || len(all) > 0 {
		t.Errorf("%+v, %v", all, err)
	}
}

func TestWhichTransactionalIDsAreActive(t *testing.T) {
	cluster, addr := brokertest.New(t)
	now := time.Now()
	recently, longAgo := now.Add(-time.Second).UnixMilli(), now.Add(-time.Hour).UnixMilli()
	states := []kmsg.DescribeTransactionsResponseTransactionState{
		{TransactionalID: "slow", State: Ongoing, StartTimestamp: longAgo},
		{TransactionalID: "between two", State: CompleteCommit, StartTimestamp: recently},
		{TransactionalID: "stopped", State: CompleteCommit, StartTimestamp: longAgo},
		{TransactionalID: "unused", State: "Empty", StartTimestamp: -1},
	}
	producer, _, err := openTransaction(t, addr).ProducerID(brokertest.Context(t)) // so that the broker lists an id
	if err != nil {
		t.Fatal(err)
	}
	states[0].ProducerID = producer
	cluster.ControlKey(int16(kmsg.DescribeTransactions), func(req kmsg.Request) (kmsg.Response, error, bool) {
		return &kmsg.DescribeTransactionsResponse{Version: req.GetVersion(), TransactionStates: states}, nil, true
	})

	got, err := newAdmin(t, addr).ActiveTransactionalIDs(brokertest.Context(t), now.Add(-time.Minute))
	if err != nil || !slices.Equal(got, []string{"between two", "slow"}) {
		t.Errorf("%q, %v", got, err)
	}
}

// ACLs hide an id from ListTransactions without an error. Its live transaction must neither pass for none, nor for one that hangs.
func TestTransactionalIDThatIsHidden(t *testing.T) {
	cluster, addr := brokertest.New(t)
	openTransaction(t, addr)
	cluster.ControlKey(int16(kmsg.ListTransactions), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		return req.ResponseKind(), nil, true
	})
	a, ctx := newAdmin(t, addr), brokertest.Context(t)

	if active, err := a.ActiveTransactionalIDs(ctx, time.Now().Add(-time.Hour)); err != nil || len(active) != 1 {
		t.Errorf("active are %q: %v", active, err)
	}
	if hanging, err := a.HangingTransactions(ctx); err != nil || len(hanging) != 1 || !hanging[0].Unlisted {
		t.Errorf("hanging are %+v: %v", hanging, err)
	}
}
