package node

import (
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/demo/embedded"
	"lockstep/kafkawire"
)

// verifyingBroker is a broker that returns an error code for transactions' batches, until verification is turned off.
func verifyingBroker(t *testing.T, enabled bool) (*greeted, *atomic.Int32) {
	t.Helper()
	k, err := embedded.Open(embedded.Config{Listen: anyPort, Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Close)
	if err := k.Cluster.CreateTopic("orders", 1, nil); err != nil {
		t.Fatal(err)
	}
	code := new(atomic.Int32)
	code.Store(int32(kerr.NotEnoughReplicas.Code))
	k.Cluster.Control(func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		k.Cluster.KeepControl()
		switch req := kreq.(type) {
		case *kmsg.IncrementalAlterConfigsRequest:
			if req.Resources[0].Configs[0].Name == broker.Verification {
				code.Store(0)
			}
		case *kmsg.ProduceRequest:
			if refusal := int16(code.Load()); refusal != 0 && req.TransactionID != nil {
				return &kmsg.ProduceResponse{Version: req.Version, Topics: []kmsg.ProduceResponseTopic{{Topic: req.Topics[0].Topic,
					Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: refusal}}}}}, nil, true
			}
		}
		return nil, nil, false
	})
	b := newLocalBroker(broker.Config{BootstrapServer: k.Addr(), Logger: hclog.NewNullLogger()})
	b.transactions.enabled = enabled
	return opened(t, b), code
}

func (g *greeted) support() broker.TransactionSupport {
	if p := g.Report().Profile; p != nil {
		return p.Transactions
	}
	return broker.TransactionSupport{}
}

// appendInTransaction returns the broker's code for a transaction's batch.
func (g *greeted) appendInTransaction() int16 {
	g.t.Helper()
	s, err := g.appender.Session(g.t.Context())
	if err != nil {
		g.t.Fatal(err)
	}
	b := kafkawire.AppendFiller(nil, 1, 7, 0, 0)
	kafkawire.MarkTransactional(b)
	answer := make(chan broker.Result, 1)
	s.Append(broker.Append{Topic: "orders", Head: [kafkawire.BatchHeaderLen]byte(b), Body: b[kafkawire.BatchHeaderLen:]}, func(r broker.Result) { answer <- r })
	return (<-answer).Code
}

// Lanes only try again. The node mends the setting, and announces a missing permission until it is granted.
func TestTransactionSupportFollowsTheBroker(t *testing.T) {
	t.Parallel()
	b, code := verifyingBroker(t, true)
	b.await("examination", func() bool { return b.support().Able })

	code.Store(int32(kerr.InvalidProducerIDMapping.Code))
	b.await("batch after verification was turned on again", func() bool { return b.appendInTransaction() == 0 })

	code.Store(int32(kerr.TransactionalIDAuthorizationFailed.Code))
	b.appendInTransaction()
	b.await("failure", func() bool { return b.support().Examined && !b.support().Able })
	code.Store(0)
	b.await("examination after the right was granted", func() bool { return b.support().Able })
}

func TestDisabledTransactionsLeaveTheBrokerAlone(t *testing.T) {
	t.Parallel()
	b, code := verifyingBroker(t, false)
	b.await("announcement", func() bool { return b.support() == broker.TransactionsDisabled() && b.limitations.Get() != nil })
	if b.appendInTransaction() == 0 || code.Load() == 0 {
		t.Error("verification was turned off")
	}
}
