//go:build e2e

package protocol

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// transactor is a transactional producer that makes its requests by hand, each on a new connection.
// After an error it sends nothing more.
type transactor struct {
	ctx      context.Context
	addr, id string
	producer int64
	epoch    int16
	err      error
	members  map[string]string // of its side, by consumer group
}

// newTransactor returns one that has its producer id.
func newTransactor(ctx context.Context, addr, id string) *transactor {
	p := &transactor{ctx: ctx, addr: addr, id: id, producer: -1, epoch: -1}
	if resp, ok := p.must(p.init()).(*kmsg.InitProducerIDResponse); ok {
		p.producer, p.epoch = resp.ProducerID, resp.ProducerEpoch
	}
	return p
}

// passing are the errors after which a client sends the same request again.
var passing = []int16{kerr.ConcurrentTransactions.Code, kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code,
	kerr.NotCoordinator.Code, kerr.NotLeaderForPartition.Code, kerr.NotEnoughReplicas.Code}

// firstCode returns the first error code in a response, or 0.
func firstCode(resp kmsg.Response) int16 { return codeIn(reflect.ValueOf(resp).Elem()) }

func codeIn(v reflect.Value) (code int16) {
	switch v.Kind() {
	case reflect.Struct:
		if f := v.FieldByName("ErrorCode"); f.IsValid() {
			code = int16(f.Int())
		}
		for i := 0; i < v.NumField() && code == 0; i++ {
			code = codeIn(v.Field(i))
		}
	case reflect.Slice:
		for i := 0; i < v.Len() && code == 0; i++ {
			code = codeIn(v.Index(i))
		}
	}
	return code
}

// ask returns the first response without a passing error.
func (p *transactor) ask(req kmsg.Request) (resp kmsg.Response) {
	p.until(func(ctx context.Context) (err error) {
		if resp, err = harness.RawRoundTrip(ctx, p.addr, req); err != nil {
			return err
		}
		if code := firstCode(resp); slices.Contains(passing, code) {
			return fmt.Errorf("%s: %w", kmsg.NameForKey(req.Key()), kerr.ErrorForCode(code))
		}
		return nil
	})
	return resp
}

func (p *transactor) until(done func(context.Context) error) {
	if p.err == nil {
		ctx, cancel := context.WithTimeout(p.ctx, time.Minute)
		defer cancel()
		p.err = harness.WaitUntil(ctx, 5*time.Millisecond, done)
	}
}

// must sends requests that have to succeed, and returns the last response.
func (p *transactor) must(requests ...kmsg.Request) (resp kmsg.Response) {
	for _, req := range requests {
		if resp = p.ask(req); p.err != nil {
			return nil
		}
		if problem := kerr.ErrorForCode(firstCode(resp)); problem != nil {
			p.err = fmt.Errorf("%s of %s: %w", kmsg.NameForKey(req.Key()), p.id, problem)
		}
	}
	return resp
}

// finish ends the transaction, and waits for its markers.
func (p *transactor) finish(commit bool) {
	p.must(p.end(commit))
	p.until(func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.DescribeTransactionsResponse](ctx, p.addr, describeIDs(p.id))
		if err == nil && !slices.Contains([]string{"CompleteCommit", "CompleteAbort"}, resp.TransactionStates[0].State) {
			err = fmt.Errorf("%+v", resp.TransactionStates[0])
		}
		return err
	})
}

func (p *transactor) init() *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: new(p.id), TransactionTimeoutMillis: 900_000, ProducerID: p.producer, ProducerEpoch: p.epoch}
}

func (p *transactor) add(topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}}}
}

func (p *transactor) produce(topic string, partition, sequence int32) *kmsg.ProduceRequest {
	b := harness.Batch{ProducerID: p.producer, Epoch: p.epoch, Sequence: sequence, Values: []string{"one"}}
	req := produceRequest(topic, partition, b.Fixed(func(b *kmsg.RecordBatch) { b.Attributes = 1 << 4 }))
	req.Version, req.TransactionID = 11, new(p.id)
	return req
}

func (p *transactor) addGroup(group string) *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{Version: 4, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: group}
}

func (p *transactor) stage(group, topic string, partition int32) *kmsg.TxnOffsetCommitRequest {
	offset := kmsg.TxnOffsetCommitRequestTopicPartition{Partition: partition, Offset: 7, LeaderEpoch: -1, Metadata: new("staged")}
	return &kmsg.TxnOffsetCommitRequest{Version: 4, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{offset}}}}
}

func (p *transactor) end(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{Version: 4, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch, Commit: commit}
}

// fence starts a successor.
func (p *transactor) fence() { p.err = errors.Join(p.err, newTransactor(p.ctx, p.addr, p.id).err) }

func describeIDs(ids ...string) *kmsg.DescribeTransactionsRequest {
	return &kmsg.DescribeTransactionsRequest{TransactionalIDs: ids}
}

func describeProducers(topic string, partitions ...int32) *kmsg.DescribeProducersRequest {
	return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: partitions}}}
}
