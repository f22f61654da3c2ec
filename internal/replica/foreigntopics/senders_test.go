package foreigntopics

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/txnids"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

func TestLastBatchesOfProducers(t *testing.T) {
	var s senders
	offset := int64(0)
	write := func(producer int64, epoch int16, sequences ...int32) {
		for _, sequence := range sequences {
			raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: []byte("\x02k\x02v\x00")}}, producer, epoch, sequence)
			if err != nil {
				t.Fatal(err)
			}
			binary.BigEndian.PutUint64(raw, uint64(offset))
			s.note(raw)
			offset++
		}
	}
	write(1<<61, 0, 0)
	for id := range int64(3 * maxSenders) {
		write(100+id, 0, 0)
	}
	write(1, 0, 0, 1, 2, 3, 4, 5, 6)
	write(2, 0, 0, 1, 7, 8) // compacted
	write(3, 0, 5)
	write(3, 1, 0)
	write(4, 0, 0) // its last batch is gone
	var got [][2]int64
	for _, b := range s.batches(0, []broker.Producer{{ID: 1, LastSequence: 6}, {ID: 2, LastSequence: 8}, {ID: 3, Epoch: 1}, {ID: 4, LastSequence: 9}, {ID: 100}}) {
		got = append(got, [2]int64{b.Producer, int64(b.Sequence)})
	}
	if want := [][2]int64{{1, 2}, {1, 3}, {1, 4}, {1, 5}, {1, 6}, {2, 7}, {2, 8}, {3, 0}}; !slices.Equal(got, want) || s.highest != 99+3*maxSenders {
		t.Errorf("producers and sequences: %v, want %v; the highest id is %d", got, want, s.highest)
	}

	write(1<<61, 0, 1)
	if got := s.batches(0, []broker.Producer{{ID: 1, LastSequence: 6}}); len(got) > 0 {
		t.Errorf("%v is remembered, although its producer may have continued through a node", got)
	}
}

type coordinated struct {
	Broker
	Coordinators
	hanging error
}

func (c coordinated) HangingTransactions(context.Context) ([]broker.Hanging, error) {
	return []broker.Hanging{{Topic: "__consumer_offsets", ID: 7}}, c.hanging
}

func (coordinated) Topics(context.Context) ([]broker.TopicInfo, error) {
	return []broker.TopicInfo{{Name: "t", Partitions: 2}}, nil
}

func (coordinated) Producers(context.Context, string, int32) ([]broker.Producer, error) {
	return []broker.Producer{{ID: 2, Epoch: 5, LastSequence: 3}, {ID: 2, Partition: 1, Epoch: 5, LastSequence: -1},
		{ID: 3, Epoch: 5, LastSequence: -1}, {ID: 4, Epoch: 5, LastSequence: -1}, {ID: 5, Epoch: 5, LastSequence: -1}}, nil
}

func (coordinated) TransactionalIDs(context.Context) (all []broker.TransactionalID, err error) {
	for i, state := range []string{broker.Ongoing, broker.CompleteCommit, broker.CompleteCommit, broker.CompleteAbort, "Empty"} {
		all = append(all, broker.TransactionalID{Producer: int64(i + 1), Epoch: 5, State: state})
	}
	return all, nil
}

func TestWhatTransactionalProducersBelieve(t *testing.T) {
	ids, err := CoordinatorReader{New(1, nil, coordinated{}), coordinated{}, hclog.NewNullLogger()}.TransactionalIDs(t.Context())
	var got []txnids.Handover
	for _, id := range ids {
		got = append(got, id.Handover)
	}
	if want := []txnids.Handover{txnids.Interrupted, txnids.Committed, txnids.Committed | txnids.EpochAhead, txnids.EpochAhead, 0}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
}

func TestHandoverLogsWhatHangs(t *testing.T) {
	var log strings.Builder
	h := CoordinatorReader{New(1, nil, coordinated{}), coordinated{}, hclog.New(&hclog.LoggerOptions{Output: &log})}
	if _, err := h.TransactionalIDs(t.Context()); err != nil || !strings.Contains(log.String(), "topic=__consumer_offsets partition=0 producer=7") {
		t.Errorf("%v, and the log has %q", err, log.String())
	}
}

func TestAHangingTransactionCostsNoTransactionalID(t *testing.T) {
	h := CoordinatorReader{New(1, nil, coordinated{}), coordinated{hanging: broker.ErrMalformed}, hclog.NewNullLogger()}
	if ids, err := h.TransactionalIDs(t.Context()); err != nil || len(ids) != 5 {
		t.Errorf("after an error that stays: %d ids, %v", len(ids), err)
	}

	h.Coordinators = coordinated{hanging: context.DeadlineExceeded}
	if _, err := h.TransactionalIDs(t.Context()); err == nil {
		t.Error("it went on after an error that another attempt may not have")
	}
}

// unsupported is a broker that does not describe its producers.
type unsupported struct{ Broker }

func (unsupported) Producers(context.Context, string, int32) ([]broker.Producer, error) {
	return nil, broker.ErrUnsupported
}

func (unsupported) CoordinatedTransactions(context.Context, string) ([]broker.Coordinated, error) {
	return nil, broker.ErrUnsupported
}

func TestProducersThatTheBrokerDoesNotDescribe(t *testing.T) {
	raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: []byte("\x02k\x02v\x00")}}, 7, 1, 40)
	if err != nil {
		t.Fatal(err)
	}
	read, out := []*partitionScan{{}, {}}, &Content{Partitions: make([]fsm.AdoptedPartition, 2)}
	read[1].senders.note(raw)
	err = New(1, nil, unsupported{}).noteProducers(t.Context(), "t", 1, out, read)
	if want := []fsm.AdoptedBatch{{Producer: 7, Epoch: 1, Sequence: 40, Count: 1}}; err != nil || !slices.Equal(out.Senders[1], want) {
		t.Errorf("%+v, %v", out.Senders, err)
	}
}

// kafka25 finds open transactions in its logs only.
type kafka25 struct {
	unsupported
	open []broker.Producer
}

func (b kafka25) OpenProducers(context.Context, string, int32) ([]broker.Producer, error) {
	return b.open, nil
}

func (kafka25) CoordinatedTransactions(context.Context, string) ([]broker.Coordinated, error) {
	return nil, nil
}

func TestTransactionsOnABrokerThatDoesNotDescribeProducers(t *testing.T) {
	for _, c := range []struct {
		producers     []broker.Producer
		open, problem bool
	}{{nil, false, false}, {[]broker.Producer{{ID: 7, OpenFrom: 3}}, true, false}, {[]broker.Producer{{ID: broker.UnknownProducer, OpenFrom: 3}}, true, true}} {
		out := &Content{Partitions: make([]fsm.AdoptedPartition, 1), Transactions: true}
		err := New(1, nil, kafka25{open: c.producers}).noteProducers(t.Context(), "t", 1, out, []*partitionScan{{}})
		if err != nil || (out.Open != "") != c.open || (out.Problem != "") != c.problem || (out.Cause == CauseHangingTransaction) != c.problem {
			t.Errorf("%+v: %+v, %v", c.producers, out, err)
		}
	}
}

func TestCatalogKeepsOnlyTheNewestSenders(t *testing.T) {
	batches := make([]fsm.AdoptedBatch, sendersOfTopic+1)
	for i := range batches {
		batches[i].Offset = int64(i)
	}
	for partitions, want := range map[int]int{1: sendersOfTopic, 4: sendersOfTopic / 4, sendersOfTopic: maxInFlight} {
		c := Content{Partitions: make([]fsm.AdoptedPartition, partitions), Senders: slices.Repeat([][]fsm.AdoptedBatch{batches}, partitions)}
		c.KeepSenders()
		if got := c.Partitions[partitions-1].Senders; !slices.Equal(got, batches[len(batches)-want:]) {
			t.Errorf("each of %d partitions keeps %d batches, want the last %d", partitions, len(got), want)
		}
	}
}
