package server

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// beside returns a transaction's Produce for partition 0 of orders, with another batch for partition 1.
func beside(id string, other []byte) *kmsg.ProduceRequest {
	req := produceIn(id, "orders", 0, 1)
	req.Topics[0].Partitions[1].Records = other
	return req
}

func TestEachBatchGoesItsWay(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	got := produced(do[*kmsg.ProduceResponse](f.dial(), 11, beside("tx", batchOf("plain"))))
	calls := f.transactions.take()
	if len(calls) != 1 || calls[0].what != "append {1 0}" || calls[0].by.ID != "tx" || f.producer.appended() != 1 {
		t.Fatalf("in the transaction %+v, and %d plain", calls, f.producer.appended())
	}
	if a, b := got[partitionKey{"orders", 0}], got[partitionKey{"orders", 1}]; a.ErrorCode != 0 || a.BaseOffset != 5 || b.ErrorCode != 0 || b.BaseOffset != 0 {
		t.Errorf("%+v", got)
	}
}

func TestProduceAddsItsPartitionsFromVersion12(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	orders := f.cluster.View().Topics.Named("orders")
	for version, want := range map[int16][]proxy.TopicPartition{11: nil, 12: {orders.At(0), orders.At(1)}} {
		do[*kmsg.ProduceResponse](f.dial(), version, produceIn("tx", "orders", 0, 1, 99))
		if calls := f.transactions.take(); len(calls) != 2 || !slices.Equal(calls[0].adds, want) {
			t.Errorf("version %d: %+v, want two batches that add %v", version, calls, want)
		}
	}
}

// As in Kafka these fail the whole request, its plain batches too.
func TestRefusedTransactionFailsTheRequest(t *testing.T) {
	f := transactionFixture(t, nil)
	f.mayUseIDs("tx")
	nameless := beside("", batchOf("plain"))
	nameless.TransactionID = nil
	c := f.dial()
	for name, tc := range map[string]struct {
		req  *kmsg.ProduceRequest
		want string
	}{
		"no transactional id": {nameless, "53 53"},
		"no right to it":      {beside("other", batchOf("plain")), "53 53"},
		"two producers":       {beside("tx", transactionalBatch(8, 3, "a")), "49 49"},
		"two epochs":          {beside("tx", transactionalBatch(7, 4, "a")), "49 49"},
	} {
		if got := codesOf(c, tc.req); got != tc.want || f.transactions.count() > 0 || f.producer.appended() > 0 {
			t.Errorf("%s: codes %s, want %s and no append", name, got, tc.want)
		}
	}
	if got := f.log.lines("refused a record batch", "transactional"); len(got) != 2 {
		t.Errorf("log: %q", got)
	}
}

func TestBatchOutsideItsTransaction(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	c := f.dial()
	f.transactions.answerWith(kerr.InvalidTxnState.Code)
	for version, want := range map[int16]*kerr.Error{3: kerr.InvalidTxnState, 10: kerr.InvalidTxnState, 11: kerr.TransactionAbortable} {
		if p := do[*kmsg.ProduceResponse](c, version, produceIn("tx", "orders", 0)).Topics[0].Partitions[0]; p.ErrorCode != want.Code || p.BaseOffset != -1 {
			t.Errorf("v%d: %+v", version, p)
		}
	}
}

// A batch that is written again stays in its transaction, or an abort would not hide it.
func TestRewrittenBatchStaysInItsTransaction(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	c := f.dial()
	for topic, config := range map[string]map[string]string{
		"zstd":    {"compression.type": "zstd"},
		"stamped": {"message.timestamp.type": "LogAppendTime"},
		"both":    {"compression.type": "gzip", "message.timestamp.type": "LogAppendTime"},
	} {
		f.createTopic(topic, 1, config)
		req := produceIn("tx", topic, 0)
		code, calls := codeOfAnswer(c, req), f.transactions.take()
		if code != 0 || len(calls) != 1 {
			t.Fatalf("%s: code %d, %d appends", topic, code, len(calls))
		}
		if b := calls[0].batch; slices.Equal(b, req.Topics[0].Partitions[0].Records) || !b.IsTransactional() || !b.ChecksumOK() || b.ProducerID() != 7 || b.ProducerEpoch() != 3 {
			t.Errorf("%s: %x", topic, b)
		}
	}
}

func TestRefusedBatchesOfATransaction(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, map[string]string{"max.message.bytes": "200"})
	c, req := f.dial(), produceIn("tx", "orders", 0)
	req.Topics[0].Partitions[0].Records = transactionalBatch(7, 3, strings.Repeat("x", 300))
	want := []proxy.RefusedBatch{{Partition: proxy.TopicPartition{Topic: 1}, Producer: 7, Epoch: 3, Count: 1}}
	if code, noted := codeOfAnswer(c, req), f.producer.takeRefused(); code != kerr.MessageTooLarge.Code || !slices.Equal(noted, want) {
		t.Errorf("too large: code %d, noted %+v", code, noted)
	}
	req.Topics[0].Partitions[0].Records = transactionalBatch(-1, -1, "a")
	if code := codeOfAnswer(c, req); code != kerr.InvalidRecord.Code || f.transactions.count() > 0 {
		t.Errorf("without a producer id: code %d", code)
	}
}

// A connection remembers the permission to its transactional id, however long that is.
func TestTransactionalProduceAsksTheBrokerOnce(t *testing.T) {
	f := transactionFixture(t, nil)
	id := strings.Repeat("long", 1000)
	asked, c, begun := f.mayUseIDs(id), f.dial(), time.Now()
	for range 20 {
		if got := codesOf(c, produceIn(id, "orders", 0, 1)); got != "0 0" {
			t.Fatalf("codes %s", got)
		}
	}
	if most := 1 + int32(time.Since(begun)/rights.Lifetime); asked.Load() > most {
		t.Errorf("%d questions", asked.Load())
	}
	if code := codeOfAnswer(c, produceIn(id+"er", "orders", 0)); code != kerr.TransactionalIDAuthorizationFailed.Code {
		t.Errorf("another id: code %d", code)
	}
}
