package server

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// transactionFixture has the topic orders, whose id is 1, with two partitions.
func transactionFixture(t *testing.T, configure func(*Config)) *fixture {
	f := newFixture(t, configure)
	f.createTopic("orders", 2, nil)
	return f
}

// ofCoordinator returns the requests that change a transaction, with what the coordinator is asked.
func ofCoordinator(id string) map[kmsg.Request]string {
	return map[kmsg.Request]string{
		initOf(id):                    "init 1m0s",
		addOf(id, "orders", 1, 0, 1):  "add [{1 1} {1 0}]",
		addGroupOf(id, "g"):           "add g",
		stageOf(id, "g", "orders", 1): "stage g [{{1 1} 40 6 note}]",
		endOf(id):                     "commit true",
	}
}

// codesOf returns the error codes of a response, in its order.
func codesOf(c *rawClient, req kmsg.Request) string {
	return strings.TrimSpace(essentials(reflect.ValueOf(do[kmsg.Response](c, req.GetVersion(), req))))
}

func TestCodesOfEachVersion(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	c := f.dial()
	// From which version on a code of the coordinator stays, and what it is before.
	type change struct {
		since  int16
		before *kerr.Error
	}
	const never = 99
	fenced := func(since int16) map[*kerr.Error]change {
		return map[*kerr.Error]change{kerr.ProducerFenced: {since, kerr.InvalidProducerEpoch}}
	}
	changes := map[kmsg.Key]map[*kerr.Error]change{kmsg.InitProducerID: fenced(4), kmsg.AddPartitionsToTxn: fenced(2),
		kmsg.AddOffsetsToTxn: fenced(2), kmsg.EndTxn: fenced(2), kmsg.TxnOffsetCommit: fenced(never)}
	changes[kmsg.TxnOffsetCommit][kerr.CoordinatorLoadInProgress] = change{2, kerr.CoordinatorNotAvailable}
	for req := range ofCoordinator("tx") {
		key := kmsg.Key(req.Key())
		for version := range apiOf(t, key).Max + 1 {
			req.SetVersion(version)
			for _, said := range []*kerr.Error{kerr.ProducerFenced, kerr.CoordinatorLoadInProgress, kerr.InvalidTxnState, kerr.ConcurrentTransactions} {
				want := said
				if ch := changes[key][said]; version < ch.since {
					want = ch.before
				} else if key == kmsg.TxnOffsetCommit && said == kerr.InvalidTxnState && version >= 4 {
					want = kerr.TransactionAbortable
				}
				f.transactions.answerWith(said.Code)
				if got := codeOfAnswer(c, req); got != want.Code {
					t.Errorf("%s %d after %s: code %d, want %s", key.Name(), version, said.Message, got, want.Message)
				}
			}
		}
	}
	if got := do[*kmsg.InitProducerIDResponse](c, 4, initOf("tx")); got.ProducerID != -1 || got.ProducerEpoch != -1 {
		t.Errorf("an identity beside an error: %+v", got)
	}
	f.transactions.answerWith(0)
	if got := do[*kmsg.InitProducerIDResponse](c, 4, initOf("tx")); got.ProducerID != 7 || got.ProducerEpoch != 3 {
		t.Errorf("%+v", got)
	}
}

// Each command names its connection, and the catalog's index when that was accepted.
func TestCommandsNameTheirConnection(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	seen := make(map[uint64]bool)
	for accepted := uint64(10); accepted < 13; accepted++ {
		f.transactions.behave(func() { f.transactions.index = accepted })
		c := f.dial()
		c.alive()
		f.transactions.behave(func() { f.transactions.index = 99 })
		for req, want := range ofCoordinator("tx") {
			code, calls := codeOfAnswer(c, req), f.transactions.take()
			if code != 0 || len(calls) != 1 {
				t.Fatalf("%s: code %d, %+v", want, code, calls)
			}
			from := proxy.Origin{Connection: calls[0].by.From.Connection, Accepted: accepted}
			if seen[from.Connection] = true; calls[0].what != want || calls[0].by != (proxy.TransactionalProducer{ID: "tx", Producer: 7, Epoch: 3, From: from}) {
				t.Errorf("%s, accepted at %d: %+v", want, accepted, calls[0])
			}
		}
	}
	if len(seen) != 3 || seen[0] {
		t.Errorf("three connections have the ids %v", seen)
	}
}

// A connection that does not count would be turned down for ever. What waits on it is not done.
func TestConnectionEndsAfterNotCoordinator(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	f.transactions.answerWith(kerr.NotCoordinator.Code)
	for req := range ofCoordinator("tx") {
		c := f.dial()
		c.write(append(frameOf(req), frameOf(endOf("tx"))...))
		if code, _ := client.FirstError(receive[kmsg.Response](c, 7, req)).Wire(); code != kerr.NotCoordinator.Code {
			t.Errorf("%T: code %d", req, code)
		}
		c.closed()
		if calls := f.transactions.take(); len(calls) != 1 {
			t.Errorf("%T: %+v", req, calls)
		}
	}
}

// A node that does not coordinate proposes nothing, and keeps the connection for the client's records.
func TestAnotherNodeCoordinates(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	c := f.dial()
	for coordinator, want := range map[int32]*kerr.Error{2: kerr.NotCoordinator, -1: kerr.CoordinatorNotAvailable} {
		f.cluster.update(func(v *proxy.View) { v.Coordinator = coordinator })
		for req := range ofCoordinator("tx") {
			if code := codeOfAnswer(c, req); code != want.Code {
				t.Errorf("%T with coordinator %d: code %d", req, coordinator, code)
			}
		}
	}
	if calls := f.transactions.take(); len(calls) > 0 {
		t.Errorf("%+v", calls)
	}
}

// The second request of a connection is begun only when the first has its response.
func TestRequestsOfATransactionKeepTheirOrder(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	release := make(chan struct{}, 2)
	f.transactions.behave(func() { f.transactions.release = release })
	produce, add, end := produceIn("tx", "orders", 0), addOf("tx", "orders", 0), endOf("tx")
	stage, offsets := stageOf("tx", "g", "orders", 0), &kmsg.OffsetFetchRequest{Version: 7, Group: "g", RequireStable: true}
	for _, pair := range [][2]kmsg.Request{
		{initOf("tx"), add}, {add, produce}, {produce, end}, {produce, initOf("tx")}, {addGroupOf("tx", "g"), stage}, {stage, end},
		{end, add}, {end, produce}, {stage, offsets}, {end, offsets}, {stage, &kmsg.OffsetCommitRequest{Version: 8, Group: "g"}},
		{produce, producersOf("orders", 0)}, {end, &kmsg.DescribeTransactionsRequest{}}, {end, &kmsg.ListTransactionsRequest{}},
	} {
		c, before := f.dial(), f.transactions.count()
		first, second := c.send(pair[0]), c.send(pair[1])
		eventually(t, fmt.Sprintf("%T to wait for %T", pair[1], pair[0]), readerAwaits)
		if n := f.transactions.count() - before; n != 1 {
			t.Errorf("%T, %T: %d calls before the first answer", pair[0], pair[1], n)
		}
		release <- struct{}{}
		receive[kmsg.Response](c, first, pair[0])
		if slices.Contains([]kmsg.Request{add, produce, stage, end}, pair[1]) || pair[1].Key() == int16(kmsg.InitProducerID) {
			release <- struct{}{}
		}
		receive[kmsg.Response](c, second, pair[1])
	}
}

// readerAwaits reports whether a connection's reader is blocked in await.
func readerAwaits() bool {
	stacks := make([]byte, 4<<20)
	return regexp.MustCompile(`\[select\]:\nlockstep/proxy/server\.\(\*conn\)\.await\(`).Match(stacks[:runtime.Stack(stacks, true)])
}

func TestPartitionsAreAddedTogetherOrNotAtAll(t *testing.T) {
	f := transactionFixture(t, nil)
	f.createTopic("hidden", 1, nil)
	f.mayUseIDs("tx")
	f.judge(map[string]int32{"orders": rights.Write, "ghost": rights.Write, "hidden": rights.Read})
	c := f.dial()
	for want, topics := range map[string][]string{"0 55 3": {"orders", "ghost"}, "0 29 55": {"hidden", "orders"}, "0 29 29": {"hidden", "hidden"}} {
		req := addOf("tx", topics[0], 0)
		req.Topics = append(req.Topics, addOf("tx", topics[1], 0).Topics...)
		if got := codesOf(c, req); got != want {
			t.Errorf("%v: codes %s, want %s", topics, got, want)
		}
	}
	if got := codesOf(c, addOf("tx", "orders", 0, 2, -1)); got != "0 55 3 3" {
		t.Errorf("unknown partitions: codes %s", got)
	}
	if calls := f.transactions.take(); len(calls) > 0 {
		t.Errorf("%+v", calls)
	}
}

func TestOffsetsAreStagedOneByOne(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	f.transactions.behave(func() { f.transactions.each = []int16{kerr.OffsetMetadataTooLarge.Code, 0} })
	got, calls := codesOf(f.dial(), stageOf("tx", "g", "orders", 1, 9, 0)), f.transactions.take()
	if got != "12 3 0" || len(calls) != 1 || calls[0].what != "stage g [{{1 1} 40 6 note} {{1 0} 40 6 note}]" {
		t.Errorf("codes %s, %+v", got, calls)
	}
}

func TestLimitsOfATransactionalProducer(t *testing.T) {
	settings := new(lateSettings)
	f := transactionFixture(t, func(cfg *Config) { noAuthorizer(cfg); cfg.Brokers = settings })
	c := f.dial()
	if code := codeOfAnswer(c, initOf("tx")); code != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("before the broker has said its settings: code %d", code)
	}
	for said, most := range map[string]int32{"": 900_000, "3600000": 3_600_000} {
		settings.said.Store(&map[string]string{"transaction.max.timeout.ms": said})
		for timeout, taken := range map[int32]bool{-1: false, 0: false, 1: true, most: true, most + 1: false} {
			req := initOf("tx")
			req.TransactionTimeoutMillis = timeout
			if code := codeOfAnswer(c, req); taken && code != 0 || !taken && code != kerr.InvalidTransactionTimeout.Code {
				t.Errorf("%d ms of %d: code %d", timeout, most, code)
			}
		}
	}
	if got := f.log.lines("timeout is out of range", "transaction.max.timeout.ms"); len(got) != 1 {
		t.Errorf("log: %q", got)
	}
	f.transactions.take()
	half := initOf("tx")
	half.ProducerEpoch = -1
	invalid := []kmsg.Request{half, produceIn("", "orders", 0), produceIn("\xff", "orders", 0)}
	for _, req := range slices.Concat(invalid, slices.Collect(maps.Keys(ofCoordinator(""))), slices.Collect(maps.Keys(ofCoordinator("\xff")))) {
		if code := codeOfAnswer(c, req); code != kerr.InvalidRequest.Code || len(f.transactions.take()) > 0 {
			t.Errorf("%+v: code %d", req, code)
		}
	}
}

// mayUseIDs makes the broker give the client all permissions on these transactional ids, and none on others.
// It returns how often the broker is asked.
func (f *fixture) mayUseIDs(ids ...string) *atomic.Int32 {
	asked := new(atomic.Int32)
	code := func(id string) int16 {
		if slices.Contains(ids, id) {
			return kerr.NotCoordinator.Code
		}
		return kerr.TransactionalIDAuthorizationFailed.Code
	}
	f.answer(kmsg.DescribeTransactions, func(req kmsg.Request) kmsg.Response {
		asked.Add(1)
		resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
		for _, id := range req.(*kmsg.DescribeTransactionsRequest).TransactionalIDs {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: code(id)})
		}
		return resp
	})
	f.answer(kmsg.EndTxn, func(req kmsg.Request) kmsg.Response {
		asked.Add(1)
		return client.CodeResponse(req, code(req.(*kmsg.EndTxnRequest).TransactionalID))
	})
	return asked
}

// While transactions are off, a client without the permission to its id is told that, and a new id is refused
// with errors that do not speak of permissions. An id that the catalog has can end its transaction.
func TestWhileTransactionsAreOff(t *testing.T) { simulate(t, whileTransactionsAreOff) }

func whileTransactionsAreOff(t *testing.T, on network) {
	f := newFixtureOn(t, on, nil)
	f.createTopic("orders", 2, nil)
	f.mayUseIDs("new", "open")
	f.transactions.behave(func() { f.transactions.ids = map[string]proxy.TransactionState{"open": {}} })
	const why = "the broker of node 3 takes no markers"
	c := f.dial()
	find := func(version int16, id string) *kmsg.FindCoordinatorRequest {
		return &kmsg.FindCoordinatorRequest{Version: version, CoordinatorType: 1, CoordinatorKey: id, CoordinatorKeys: []string{id}}
	}
	f.cluster.update(func(v *proxy.View) { v.Transactions, v.NoTransactions = false, why })
	denied := kerr.TransactionalIDAuthorizationFailed.Code
	for id, want := range map[string][4]int16{
		"new":    {0, kerr.InvalidRequest.Code, kerr.InvalidTransactionTimeout.Code, 0},
		"open":   {0, 0, 0, 0},
		"hidden": {denied, denied, denied, denied},
	} {
		if got := [4]int16{codeOfAnswer(c, find(2, id)), codeOfAnswer(c, find(6, id)), codeOfAnswer(c, initOf(id)), codeOfAnswer(c, endOf(id))}; got != want {
			t.Errorf("%s: codes %v, want %v", id, got, want)
		}
	}
	if p := client.FirstError(do[kmsg.Response](c, 6, find(6, "new"))); !strings.Contains(p.Message, "transactions are not available in this cluster: "+why) {
		t.Errorf("the client is told %q", p.Message)
	}
	if got := f.log.lines("transactions are not available", why, "transactional.id"); len(got) != 1 {
		t.Errorf("log: %q", got)
	}

	// A node that has just started refuses nobody.
	f.cluster.update(func(v *proxy.View) { v.NoTransactions = "" })
	for _, req := range []kmsg.Request{find(6, "new"), initOf("new")} {
		if code := codeOfAnswer(c, req); code != kerr.CoordinatorNotAvailable.Code {
			t.Errorf("%T while it is not known: code %d", req, code)
		}
	}
}

// The coordinator says UNKNOWN_PRODUCER_ID of a transaction that a move has aborted.
func TestStreamsSurvivesAnInterruptedTransaction(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	f.transactions.answerWith(kerr.UnknownProducerID.Code)
	c, req := f.dial(), endOf("tx")

	for id, want := range map[string]*kerr.Error{"shop-StreamThread-1-producer": kerr.ProducerFenced, "producer-tx": kerr.UnknownProducerID} {
		for _, req.Version = range []int16{4, 5} {
			c.write(kafkawire.AppendRequest(nil, kafkawire.RequestHeader{ClientID: &id}, req))
			if got := receive[*kmsg.EndTxnResponse](c, 0, req).ErrorCode; got != want.Code {
				t.Errorf("%s, version %d: code %d, want %s", id, req.Version, got, want.Message)
			}
		}
	}
}
