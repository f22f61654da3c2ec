package broker

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

func appendAll(t *testing.T, s *Session, appends ...Append) {
	t.Helper()
	c := newCollector()
	for _, a := range appends {
		s.Append(a, c.done(0))
		if got := c.next(t); got.Err != nil || got.Code != 0 {
			t.Fatalf("append: %+v", got)
		}
	}
}

// stateRecord is what Kafka's coordinator logs of an id. Without a state the id has expired.
func stateRecord(t *testing.T, partition int32, id string, epoch int16, state ...kmsg.TransactionState) Append {
	t.Helper()
	if len(state) == 0 {
		return coordinatorRecord(t, partition, id, nil)
	}
	return coordinatorRecord(t, partition, id, loggedValue(epoch, state[0]).AppendTo(nil))
}

func loggedValue(epoch int16, state kmsg.TransactionState) *kmsg.TxnMetadataValue {
	return &kmsg.TxnMetadataValue{ProducerID: 7, ProducerEpoch: epoch, TimeoutMillis: 9000, State: state, LastUpdateTimestamp: time.Now().UnixMilli(),
		Topics: []kmsg.TxnMetadataValueTopic{{Topic: brokertest.Topic, Partitions: []int32{1}}}}
}

func coordinatorRecord(t *testing.T, partition int32, id string, value []byte) Append {
	t.Helper()
	key := (&kmsg.TxnMetadataKey{TransactionalID: id}).AppendTo(nil)
	payload := append(binary.AppendVarint(nil, int64(len(key))), key...)
	if value == nil {
		payload = binary.AppendVarint(payload, -1)
	} else {
		payload = append(binary.AppendVarint(payload, int64(len(value))), value...)
	}
	raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: time.Now().UnixMilli(), Payload: append(payload, 0)}}, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	return appendOf(transactionsLog, partition, raw)
}

func TestKafka2TellsItsTransactionsByItsLog(t *testing.T) {
	_, addr := brokertest.New(t, kfake.MaxVersions(kversion.V2_8_0()), kfake.SeedTopics(2, transactionsLog))
	ctx, a, s := brokertest.Context(t), newAdmin(t, addr), mustSession(t, newAppender(t, Config{BootstrapServer: addr}))
	appendAll(t, s, stateRecord(t, 0, "expired", 0, kmsg.TransactionStateOngoing), stateRecord(t, 0, "expired", 0),
		stateRecord(t, 1, "books", 2, kmsg.TransactionStateCompleteCommit), stateRecord(t, 1, "books", 3, kmsg.TransactionStateOngoing))
	ids, err := a.TransactionalIDs(ctx)
	if err != nil || len(ids) != 1 || ids[0].Name != "books" || ids[0].Producer != 7 || ids[0].Epoch != 3 || ids[0].TimeoutMs != 9000 || ids[0].State != Ongoing {
		t.Fatalf("%+v, %v", ids, err)
	}
	if other, err := a.CoordinatedTransactions(ctx, "other"); err != nil || other != nil {
		t.Errorf("in another topic: %+v, %v", other, err)
	}
	for _, step := range []struct {
		state kmsg.TransactionState
		want  []Coordinated
	}{
		{kmsg.TransactionStateOngoing, []Coordinated{{"books", false, 9000}}},
		{kmsg.TransactionStatePrepareCommit, []Coordinated{{"books", true, 9000}}},
		{kmsg.TransactionStatePrepareAbort, []Coordinated{{"books", true, 9000}}},
		{kmsg.TransactionStateCompleteAbort, nil},
	} {
		appendAll(t, s, stateRecord(t, 1, "books", 3, step.state))
		if got, err := a.CoordinatedTransactions(ctx, brokertest.Topic); err != nil || !slices.Equal(got, step.want) {
			t.Errorf("%s: %+v, %v", step.state, got, err)
		}
	}
}

func FuzzCoordinatorLog(f *testing.F) {
	f.Add((&kmsg.TxnMetadataKey{TransactionalID: "a"}).AppendTo(nil), (&kmsg.TxnMetadataValue{Topics: []kmsg.TxnMetadataValueTopic{{Topic: "t"}}}).AppendTo(nil))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		l := coordinatorLog{ids: map[string]TransactionalID{}}
		if err := l.take(key, value); err != nil && len(l.ids) > 0 {
			t.Errorf("a record that cannot be read is noted: %v", err)
		}
	})
}

// asKafka25 hides what Kafka 2.5 lacks of the requests for transactions.
func asKafka25(t *testing.T, a *Admin) {
	t.Helper()
	if _, err := a.Topics(brokertest.Context(t)); err != nil {
		t.Fatal(err)
	}
	if _, err := a.ClusterID(brokertest.Context(t)); err != nil {
		t.Fatal(err)
	}
	for _, key := range []kmsg.Key{kmsg.DescribeProducers, kmsg.DescribeTransactions, kmsg.ListTransactions} {
		delete(a.caller.conn.versions, int16(key))
		delete(a.logs.caller.conn.versions, int16(key))
	}
}

func TestOpenTransactionsAreFoundInTheLog(t *testing.T) {
	_, addr := brokertest.NewEmbedded(t)
	ctx, a, s := brokertest.Context(t), newAdmin(t, addr), mustSession(t, newAppender(t, Config{BootstrapServer: addr}))
	appendAll(t, s, inTransaction(0, 1, 0), markerFor(0, 1, 0), inTransaction(0, 2, 4), inTransaction(0, 3, 0), markerFor(0, 3, 0), plainIn(0),
		inTransaction(0, 4, 0), inTransaction(1, 5, 0), markerFor(1, 5, 0))
	asKafka25(t, a)
	open, err := a.OpenProducers(ctx, brokertest.Topic, 2)
	if want := []Producer{{0, 2, 4, -1, -1, 2, 0}, {0, 4, 0, -1, -1, 6, 0}}; err != nil || !slices.Equal(open, want) {
		t.Errorf("%+v, %v; want %+v", open, err, want)
	}
}

func TestAbortFindsTheCoordinatorsEpoch(t *testing.T) {
	c, addr := brokertest.New(t, kfake.MaxVersions(kversion.V2_5_0()))
	var last atomic.Int32
	c.ControlKey(int16(kmsg.WriteTxnMarkers), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		answer := kmsg.WriteTxnMarkersResponseMarkerTopicPartition{}
		last.Store(req.(*kmsg.WriteTxnMarkersRequest).Markers[0].CoordinatorEpoch)
		if last.Load() < 3 {
			answer.ErrorCode = kerr.TransactionCoordinatorFenced.Code
		}
		resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
		resp.Markers = []kmsg.WriteTxnMarkersResponseMarker{{Topics: []kmsg.WriteTxnMarkersResponseMarkerTopic{{Partitions: []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{answer}}}}}
		return resp, nil, true
	})
	if err := newAdmin(t, addr).abortHanging(brokertest.Context(t), brokertest.Topic, Producer{ID: 1, CoordinatorEpoch: -1}); err != nil || last.Load() != 3 {
		t.Errorf("the last marker had coordinator epoch %d: %v", last.Load(), err)
	}
}

func TestMarkersGoInVersion0(t *testing.T) {
	_, addr := brokertest.NewEmbedded(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr()}))
	s.conn.versions[int16(kmsg.WriteTxnMarkers)] = kmsg.ApiVersionsResponseApiKey{}
	appendAll(t, s, inTransaction(0, 1, 0), markerFor(0, 1, 0))
	if version := binary.BigEndian.Uint16(r.NextFrame(t, kmsg.WriteTxnMarkers)[2:]); version != 0 {
		t.Errorf("version %d", version)
	}
}

func TestOnlyOldKafkaIsTooOld(t *testing.T) {
	other := kversion.V2_4_0() // as little, without a controller's requests
	other.SetMaxKeyVersion(int16(kmsg.LeaderAndISR), -1)
	for offered, want := range map[*kversion.Versions]string{kversion.V0_11_0(): "0.11", kversion.V1_1_0(): "1.1", kversion.V2_3_0(): "2.3",
		kversion.V2_4_0(): "2.4", kversion.V2_5_0(): "", kversion.V2_8_0(): "", kversion.V4_0_0(): "", other: ""} {
		c, addr := brokertest.New(t)
		c.ControlKey(int16(kmsg.ApiVersions), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
			offered.EachMaxKeyVersion(func(key, most int16) {
				resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: most})
			})
			return resp, nil, true
		})
		err := newAdmin(t, addr).CheckRelease(brokertest.Context(t))
		if old, is := errors.AsType[*OldKafkaError](err); is && old.Release != want || !is && (err != nil || want != "") {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

func TestTimestampsAreLetInByTheBrokersOwnNames(t *testing.T) {
	const difference, after, before = "message.timestamp.difference.max.ms", "message.timestamp.after.max.ms", "message.timestamp.before.max.ms"
	for _, names := range [][]string{{difference}, {after, before, difference}, {after, before}} {
		settings := map[string]string{}
		for _, name := range names {
			settings["log."+name] = "5"
		}
		var got []string
		for _, s := range permissiveFor(settings) {
			if s.values[0] == forever {
				got = append(got, s.name)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, names) {
			t.Errorf("a broker with %v gets %v", names, got)
		}
	}
}

// Without its limit lifted, the new broker would refuse records that the old one took.
func TestExchangedBrokerGetsItsOwnNames(t *testing.T) {
	c, addr := brokertest.New(t)
	c.ControlKey(int16(kmsg.CreateTopics), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked, resp := req.(*kmsg.CreateTopicsRequest).Topics[0], req.ResponseKind().(*kmsg.CreateTopicsResponse)
		resp.Topics = []kmsg.CreateTopicsResponseTopic{{Topic: asked.Topic, ErrorCode: kerr.InvalidConfig.Code}}
		return resp, nil, slices.ContainsFunc(asked.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool { return c.Name == timestampDifference.name })
	})
	ctx, a := brokertest.Context(t), newAdmin(t, addr)
	a.permissive.Store(new(permissiveFor(map[string]string{"log." + timestampDifference.name: forever})))
	if _, err := a.CreateTopic(ctx, "plans", 1, nil); err != nil {
		t.Fatal(err)
	}
	if own, err := a.OwnTopicConfig(ctx, "plans"); err != nil || own["message.timestamp.after.max.ms"] != forever {
		t.Errorf("%v, %v", own, err)
	}
}
