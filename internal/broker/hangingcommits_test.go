package broker

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

func TestAHangingTransactionEndsAsItWasDecided(t *testing.T) {
	const begin, commit, abort = kmsg.TransactionStateOngoing, kmsg.TransactionStatePrepareCommit, kmsg.TransactionStatePrepareAbort

	// The producer wrote with epoch 3.
	for name, c := range map[string]struct {
		log  []logged
		want logged
	}{
		"committed":                      {[]logged{{begin, 3}, {commit, 3}}, logged{commit, 3}},
		"the commit raised the epoch":    {[]logged{{begin, 3}, {commit, 4}}, logged{commit, 4}},
		"the next one wrote nothing":     {[]logged{{begin, 3}, {commit, 4}, {begin, 4}, {abort, 5}}, logged{commit, 4}},
		"aborted after a commit":         {[]logged{{begin, 3}, {commit, 3}, {begin, 3}, {abort, 3}}, logged{abort, 3}},
		"aborted before a commit":        {[]logged{{begin, 3}, {abort, 4}, {begin, 4}, {commit, 5}}, logged{abort, 3}},
		"the partition lacks an abort":   {[]logged{{begin, 3}, {abort, 3}, {begin, 3}, {commit, 3}}, logged{abort, 3}},
		"and that raised the epoch":      {[]logged{{begin, 2}, {abort, 3}, {begin, 3}, {commit, 4}}, logged{abort, 3}},
		"a later epoch's commit":         {[]logged{{begin, 3}, {commit, 5}}, logged{abort, 3}},
		"only the previous one is known": {[]logged{{begin, 2}, {commit, 3}}, logged{abort, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			a := abortOpenAfter(t, c.log, inTransaction(0, 7, 3), inTransaction(1, 7, 3))

			// The coordinator's log names only partition 1.
			for partition, want := range []logged{{abort, 3}, c.want} {
				if committed, epoch := markerAt(t, a, int32(partition), 1); committed != (want.state == commit) || epoch != want.epoch {
					t.Errorf("partition %d: committed %t with epoch %d, want %v", partition, committed, epoch, want)
				}
			}
		})
	}
}

func TestACommitWithItsMarkerCommitsNothingLater(t *testing.T) {
	a := abortOpenAfter(t, oneCommit, inTransaction(1, 7, 3), endOfTransaction(true), secondBatch())

	if committed, _ := markerAt(t, a, 1, 3); committed {
		t.Error("a transaction that the coordinator's log lacks was committed")
	}
}

func TestAnAbortWithItsMarkerHindersNoLaterCommit(t *testing.T) {
	log := []logged{{kmsg.TransactionStateOngoing, 3}, {kmsg.TransactionStatePrepareAbort, 3}}
	appends := []Append{inTransaction(1, 7, 3), endOfTransaction(false), secondBatch()}
	a := abortOpenAfter(t, log, append(appends, commitOf(t, time.Now().Add(time.Hour), 1)...)...)

	if committed, _ := markerAt(t, a, 1, 3); !committed {
		t.Error("the committed transaction was aborted")
	}
}

func TestNoHalfOfATransactionIsCommitted(t *testing.T) {
	// The commit has partitions 0 and 1, and hangs in 0.
	next := stateRecord(t, 0, "books", 3, kmsg.TransactionStateOngoing)
	for name, c := range map[string]struct {
		inPartition1 []Append
		committed    bool
	}{
		"it hangs too":                     {nil, true},
		"it has its marker":                {[]Append{endOfTransaction(true), next, secondBatch()}, true},
		"only the next one is aborted":     {[]Append{endOfTransaction(true), secondBatch(), endOfTransaction(false)}, true},
		"it is open with the next one":     {[]Append{next}, false},
		"it was aborted with the next one": {[]Append{endOfTransaction(false)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			appends := append(commitOf(t, time.Now(), 0, 1), inTransaction(0, 7, 3), inTransaction(1, 7, 3))
			a := brokerAfter(t, nil, append(appends, c.inPartition1...)...)
			asKafka25(t, a)

			if err := a.CompleteCommits(brokertest.Context(t)); err != nil {
				t.Fatal(err)
			}

			open, err := a.OpenProducers(brokertest.Context(t), brokertest.Topic, 1)
			if committed := len(open) == 0; err != nil || committed != c.committed {
				t.Errorf("committed in partition 0: %t, %v", committed, err)
			}
		})
	}
}

func TestNoRecordsAreCommittedWithoutTheirOffsets(t *testing.T) {
	cluster, addr := brokertest.New(t)
	cluster.ControlKey(int16(kmsg.DescribeProducers), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
		resp.Topics = []kmsg.DescribeProducersResponseTopic{{Topic: groupsLog,
			Partitions: []kmsg.DescribeProducersResponseTopicPartition{{ErrorCode: kerr.TopicAuthorizationFailed.Code}}}}
		return resp, nil, true
	})

	decision := loggedValue(3, kmsg.TransactionStatePrepareCommit)
	decision.Topics = append(decision.Topics, kmsg.TxnMetadataValueTopic{Topic: groupsLog, Partitions: []int32{0}})
	commits := hangingSet{{7, brokertest.Topic, 1}: {decision: decision}}

	err := newAdmin(t, addr).dropPartlyAborted(brokertest.Context(t), commits)
	if !HasCode(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("the error is %v", err)
	}
}

// commitOf returns the coordinator's records of a whole transaction.
func commitOf(t *testing.T, at time.Time, partitions ...int32) (log []Append) {
	t.Helper()
	for _, state := range []kmsg.TransactionState{kmsg.TransactionStateOngoing, kmsg.TransactionStatePrepareCommit, kmsg.TransactionStateCompleteCommit} {
		v := loggedValue(3, state)
		v.LastUpdateTimestamp, v.Topics[0].Partitions = at.UnixMilli(), partitions
		log = append(log, coordinatorRecord(t, 0, "books", v.AppendTo(nil)))
	}
	return log
}

func endOfTransaction(commit bool) Append {
	return Append{Topic: brokertest.Topic, Partition: 1, Marker: &Marker{Producer: 7, ProducerEpoch: 3, Commit: commit}}
}

func secondBatch() Append {
	b := makeBatch(0, 1, 10)
	kafkawire.SetProducer(b, 7, 3, 1)
	kafkawire.MarkTransactional(b)
	return appendOf(brokertest.Topic, 1, b)
}

func TestAHangingCommitIsNoPartOfTheNextTransaction(t *testing.T) {
	next := loggedValue(3, kmsg.TransactionStateOngoing)
	next.Topics[0].Partitions = []int32{0}
	a := brokerAfter(t, oneCommit, inTransaction(1, 7, 3), coordinatorRecord(t, 0, "books", next.AppendTo(nil)), inTransaction(0, 7, 3))
	asKafka25(t, a)

	if err := a.CompleteCommits(brokertest.Context(t)); err != nil {
		t.Fatal(err)
	}

	wantOpenIn(t, a, 0)
	if committed, _ := markerAt(t, a, 1, 1); !committed {
		t.Error("the committed transaction was aborted")
	}
}

func TestAPreparedCommitIsLeftToTheCoordinator(t *testing.T) {
	a := brokerAfter(t, oneCommit[:1], inTransaction(1, 7, 3), stateRecord(t, 0, "books", 3, kmsg.TransactionStatePrepareCommit))

	if err := a.CompleteCommits(brokertest.Context(t)); err != nil {
		t.Fatal(err)
	}

	wantOpenIn(t, a, 1)
}

func TestAPartOfTheCoordinatorsLogDecidesNothing(t *testing.T) {
	a := brokerAfter(t, oneCommit, inTransaction(1, 7, 3), coordinatorRecord(t, 0, "books", []byte{0, 0, 1}))

	err := a.AbortOpen(brokertest.Context(t), brokertest.Topic, 2)
	if !errors.Is(err, ErrMalformed) || !strings.Contains(err.Error(), "whether it was committed") {
		t.Errorf("the error is %v", err)
	}

	wantOpenIn(t, a, 1)
}

// wantOpenIn fails unless the only open transaction is in that partition.
func wantOpenIn(t *testing.T, a *Admin, partition int32) {
	t.Helper()
	open, err := a.OpenProducers(brokertest.Context(t), brokertest.Topic, 2)
	if err != nil || len(open) != 1 || open[0].Partition != partition {
		t.Fatalf("open are %+v, %v; want one transaction in partition %d", open, err, partition)
	}
}

var oneCommit = []logged{{kmsg.TransactionStateOngoing, 3}, {kmsg.TransactionStatePrepareCommit, 3}}

type logged struct {
	state kmsg.TransactionState
	epoch int16
}

func abortOpenAfter(t *testing.T, log []logged, appends ...Append) *Admin {
	t.Helper()
	a := brokerAfter(t, log, appends...)
	asKafka25(t, a)

	if err := a.AbortOpen(brokertest.Context(t), brokertest.Topic, 2); err != nil {
		t.Fatal(err)
	}
	return a
}

// brokerAfter starts a broker whose coordinator's log has completed all these decisions. The embedded coordinator knows nothing
// of that log, so only asKafka25 shows its ongoing transactions.
func brokerAfter(t *testing.T, log []logged, appends ...Append) *Admin {
	t.Helper()
	cluster, addr := brokertest.NewEmbedded(t)
	if err := cluster.CreateTopic(transactionsLog, 1, nil); err != nil {
		t.Fatal(err)
	}

	completion := map[kmsg.TransactionState]kmsg.TransactionState{
		kmsg.TransactionStatePrepareCommit: kmsg.TransactionStateCompleteCommit,
		kmsg.TransactionStatePrepareAbort:  kmsg.TransactionStateCompleteAbort,
	}
	s := mustSession(t, newAppender(t, Config{BootstrapServer: addr}))
	for _, r := range log {
		appendAll(t, s, stateRecord(t, 0, "books", r.epoch, r.state))
		if state, decided := completion[r.state]; decided {
			appendAll(t, s, stateRecord(t, 0, "books", r.epoch, state))
		}
	}
	appendAll(t, s, appends...)

	return newAdmin(t, addr)
}

func markerAt(t *testing.T, a *Admin, partition int32, offset int64) (committed bool, epoch int16) {
	t.Helper()
	err := a.reader().Batches(brokertest.Context(t), brokertest.Topic, partition, offset, offset+1, func(raw []byte) error {
		var b kmsg.RecordBatch
		if err := b.ReadFrom(raw); err != nil {
			return err
		}
		epoch = b.ProducerEpoch

		var r kmsg.Record
		if err := r.ReadFrom(b.Records); err != nil {
			return err
		}
		committed = r.Key[3] == 1 // a version and a type, of two bytes each
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return committed, epoch
}
