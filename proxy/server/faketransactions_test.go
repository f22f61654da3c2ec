package server

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// fakeTransactions notes what it is asked to change, and responds with one code.
type fakeTransactions struct {
	mu        sync.Mutex
	index     uint64
	ids       map[string]proxy.TransactionState
	stable    map[proxy.TopicPartition]int64 // what is left out has no open transaction; -1: unknown
	producers []proxy.ProducerState
	lacking   uint64 // the transaction of the id "tx" that lacks offsets; 0: none
	err       error  // of what reads

	code    int16
	each    []int16       // of StageOffsets
	release chan struct{} // if not nil, each response waits for a value
	calls   []transactionCall
	taken   int // calls
}

type transactionCall struct {
	what  string
	by    proxy.TransactionalProducer
	batch kafkawire.Batch
	adds  []proxy.TopicPartition
}

func (f *fakeTransactions) behave(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fakeTransactions) answerWith(code int16) { f.behave(func() { f.code = code }) }

func (f *fakeTransactions) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.calls)
}

// take returns the calls since the last time.
func (f *fakeTransactions) take() []transactionCall {
	f.mu.Lock()
	defer f.mu.Unlock()
	calls := f.calls[f.taken:]
	f.taken = len(f.calls)
	return calls
}

func (f *fakeTransactions) call(c transactionCall, done func(code int16)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, c)
	code, release := f.code, f.release
	go func() {
		if release != nil {
			<-release
		}
		done(code)
	}()
}

func (f *fakeTransactions) CatalogIndex() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.index
}

func (f *fakeTransactions) HasID(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, has := f.ids[id]
	return has
}

func (f *fakeTransactions) Counts(string, proxy.Origin) bool { return true }

func (f *fakeTransactions) LacksOffsets(id string) (uint64, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lacking, id == "tx" && f.lacking != 0
}

func (f *fakeTransactions) InitProducer(_ context.Context, p proxy.TransactionalProducer, timeout time.Duration, done func(int64, int16, int16)) {
	f.call(transactionCall{what: fmt.Sprint("init ", timeout), by: p}, func(code int16) { done(7, 3, code) })
}

func (f *fakeTransactions) AddPartitions(p proxy.TransactionalProducer, partitions []proxy.TopicPartition, done func(int16)) {
	f.call(transactionCall{what: fmt.Sprint("add ", partitions), by: p}, done)
}

func (f *fakeTransactions) AddConsumerGroup(p proxy.TransactionalProducer, group string, done func(int16)) {
	f.call(transactionCall{what: "add " + group, by: p}, done)
}

func (f *fakeTransactions) EndTransaction(p proxy.TransactionalProducer, commit bool, done func(int16)) {
	f.call(transactionCall{what: fmt.Sprint("commit ", commit), by: p}, done)
}

func (f *fakeTransactions) EndAndRaise(_ context.Context, p proxy.TransactionalProducer, commit bool, done func(int64, int16, int16)) {
	f.call(transactionCall{what: fmt.Sprint("commit and raise ", commit), by: p}, func(code int16) { done(p.Producer, p.Epoch+1, code) })
}

func (f *fakeTransactions) StageOffsets(p proxy.TransactionalProducer, req *kmsg.TxnOffsetCommitRequest, offsets []proxy.OffsetToCommit, done func(int16, []int16)) {
	var each []int16
	f.behave(func() { each = f.each })
	f.call(transactionCall{what: fmt.Sprint("stage ", req.Group, " ", offsets), by: p}, func(code int16) { done(code, each) })
}

func (f *fakeTransactions) AppendInTransaction(_ context.Context, in proxy.ProduceTransaction, topic *proxy.Topic, partition int32, b kafkawire.Part, _ time.Time, done func(proxy.AppendResult)) {
	c := transactionCall{what: fmt.Sprint("append ", topic.At(partition)), by: proxy.TransactionalProducer{ID: in.ID}, batch: slices.Clone(b.Batch)}
	c.adds = in.Adds
	f.call(c, func(code int16) { done(proxy.AppendResult{Code: code, BaseOffset: 5}) })
}

func (f *fakeTransactions) ListTransactions(context.Context) ([]proxy.TransactionState, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.ids)), f.err
}

func (f *fakeTransactions) DescribeTransactions(_ context.Context, ids []string) (map[string]proxy.TransactionState, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	found := make(map[string]proxy.TransactionState)
	for _, id := range ids {
		if t, ok := f.ids[id]; ok {
			found[id] = t
		}
	}
	return found, f.err
}

func (f *fakeTransactions) StableOffset(p proxy.TopicPartition) (stable, end int64, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if stable, open := f.stable[p]; open {
		return stable, math.MaxInt64, stable >= 0
	}
	return math.MaxInt64, math.MaxInt64, true
}

func (f *fakeTransactions) Producers(proxy.TopicPartition) ([]proxy.ProducerState, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.producers, f.err
}

// Requests of producer 7 in epoch 3, in their newest versions.

func initOf(id string) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: 7, ProducerEpoch: 3}
}

func addOf(id, topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: id, ProducerID: 7, ProducerEpoch: 3,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}}}
}

func addGroupOf(id, group string) *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{Version: 4, TransactionalID: id, ProducerID: 7, ProducerEpoch: 3, Group: group}
}

func stageOf(id, group, topic string, partitions ...int32) *kmsg.TxnOffsetCommitRequest {
	offsets := each(partitions, func(n int32) kmsg.TxnOffsetCommitRequestTopicPartition {
		return kmsg.TxnOffsetCommitRequestTopicPartition{Partition: n, Offset: 40, LeaderEpoch: 6, Metadata: new("note")}
	})
	return &kmsg.TxnOffsetCommitRequest{Version: 4, TransactionalID: id, ProducerID: 7, ProducerEpoch: 3, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: offsets}}}
}

func endOf(id string) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{Version: 4, TransactionalID: id, ProducerID: 7, ProducerEpoch: 3, Commit: true}
}

func producersOf(topic string, partitions ...int32) *kmsg.DescribeProducersRequest {
	return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: partitions}}}
}

func transactionalBatch(producer int64, epoch int16, values ...string) []byte {
	b := batchOf(values...)
	binary.BigEndian.PutUint16(b[21:], 0x10)
	return wiretest.WithProducer(sealBatch(b), producer, epoch, 0)
}

func produceIn(id, topic string, partitions ...int32) *kmsg.ProduceRequest {
	req := produceTo(topic, 0, nil)
	req.Version, req.TransactionID = 11, &id
	req.Topics[0].Partitions = each(partitions, func(n int32) kmsg.ProduceRequestTopicPartition {
		return kmsg.ProduceRequestTopicPartition{Partition: n, Records: transactionalBatch(7, 3, "a")}
	})
	return req
}
