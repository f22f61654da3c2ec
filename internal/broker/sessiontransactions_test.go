package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

// inTransaction returns the first batch of a transaction.
func inTransaction(partition int32, producer int64, epoch int16) Append {
	b := makeBatch(0, 1, 10)
	kafkawire.SetProducer(b, producer, epoch, 0)
	kafkawire.MarkTransactional(b)
	return appendOf(brokertest.Topic, partition, b)
}

func markerFor(partition int32, producer int64, epoch int16) Append {
	return Append{Topic: brokertest.Topic, Partition: partition, Marker: &Marker{Producer: producer, ProducerEpoch: epoch + 7, CoordinatorEpoch: int32(epoch), Commit: true}}
}

func plainIn(partition int32) Append {
	return appendOf(brokertest.Topic, partition, makeBatch(0, 1, 10))
}

// requestsOf queues appends in a session that has no goroutines, and returns the partitions of each request.
func requestsOf(s *Session, appends ...Append) (requests []string) {
	for _, a := range appends {
		s.Append(a, nil)
	}
	for r, _ := s.take(false); r != nil; r, _ = s.take(false) {
		var partitions []int32
		for _, p := range r.batch {
			partitions = append(partitions, p.tp.partition)
		}
		requests, s.inflight = append(requests, fmt.Sprint(partitions)), nil
	}
	return requests
}

func stillSession(t *testing.T) *Session {
	t.Helper()
	s, err := newSession(new(Config{Linger: brokertest.Wait}.WithDefaults()), &conn{versions: versions{
		int16(kmsg.Produce): {MaxVersion: 13}, int16(kmsg.WriteTxnMarkers): {MinVersion: 1, MaxVersion: 2}}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestWhatSharesARequest(t *testing.T) {
	lingering := func(a Append) Append { a.MayWait = true; return a }
	for name, c := range map[string]struct {
		appends []Append
		want    []string
	}{
		"one transaction beside plain batches": {[]Append{plainIn(0), inTransaction(1, 1, 0), plainIn(2), inTransaction(3, 1, 0)}, []string{"[0 1 2 3]"}},
		"two producers":                        {[]Append{plainIn(0), inTransaction(1, 1, 0), inTransaction(2, 2, 0), inTransaction(3, 1, 0)}, []string{"[0 1 3]", "[2]"}},
		"two epochs":                           {[]Append{inTransaction(0, 1, 0), inTransaction(1, 1, 8)}, []string{"[0]", "[1]"}},
		"markers": {[]Append{markerFor(0, 1, 0), plainIn(1), markerFor(2, 2, 0), markerFor(3, 1, 0), inTransaction(4, 1, 7)},
			[]string{"[0 3]", "[1 4]", "[2]"}},
		"a busy transaction takes turns": {[]Append{inTransaction(0, 1, 0), inTransaction(0, 1, 0), inTransaction(0, 1, 0), inTransaction(1, 2, 0), markerFor(2, 3, 0)},
			[]string{"[0]", "[1]", "[2]", "[0]", "[0]"}},
		"a transaction does not wait": {[]Append{lingering(plainIn(0)), lingering(inTransaction(1, 1, 0)), lingering(markerFor(2, 2, 0))}, []string{"[0 1]", "[2]"}},
	} {
		if got := requestsOf(stillSession(t), c.appends...); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// Behind two requests of transactions, what one transaction has for several partitions gathers.
func TestTransactionsGatherBehindABusyBroker(t *testing.T) {
	s := stillSession(t)
	for i, a := range []Append{inTransaction(0, 1, 0), markerFor(1, 2, 0), inTransaction(2, 3, 0), inTransaction(3, 3, 0)} {
		s.Append(a, nil)
		r, _ := s.take(false)
		if sent := r != nil; sent != (i < busyRequests) {
			t.Fatalf("append %d is sent at once: %v", i, sent)
		}
	}
	s.inflight = s.inflight[1:]
	if r, _ := s.take(false); r == nil || len(r.batch) != 2 {
		t.Errorf("after an answer the request is %+v, want one with both batches", r)
	}
}

// A request of a transaction does not wait for the response to the one before, and a partition's markers
// stay between its batches.
func TestTransactionsArePipelined(t *testing.T) {
	_, addr := brokertest.NewEmbedded(t)
	r := brokertest.NewRelay(t, addr)
	s, c := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr()})), newCollector()
	r.Hold()
	for i, a := range []Append{inTransaction(0, 1, 0), inTransaction(0, 2, 0), markerFor(0, 1, 0), inTransaction(0, 1, 8), markerFor(0, 1, 0)} {
		s.Append(a, c.done(i))
	}
	for i, key := range []kmsg.Key{kmsg.Produce, kmsg.Produce, kmsg.WriteTxnMarkers, kmsg.Produce, kmsg.WriteTxnMarkers} {
		if i == busyRequests {
			r.Release()
		}
		if version := binary.BigEndian.Uint16(r.NextFrame(t, key)[2:]); version != map[kmsg.Key]uint16{kmsg.Produce: 11, kmsg.WriteTxnMarkers: 1}[key] {
			t.Errorf("%s in version %d", key.Name(), version)
		}
	}
	for i, want := range []Result{{BaseOffset: 0}, {BaseOffset: 1}, {BaseOffset: -1}, {BaseOffset: 3}, {BaseOffset: -1, Code: kerr.InvalidProducerEpoch.Code}} {
		if got := c.next(t); got.tag != i || got.Result != want {
			t.Errorf("result %d is %+v, want %+v", i, got, want)
		}
	}
}

func TestMarkersOnALostConnection(t *testing.T) {
	_, addr := brokertest.NewEmbedded(t)
	r := brokertest.NewRelay(t, addr)
	s, c := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr(), MaxInFlightRequests: 1})), newCollector()
	r.Hold()
	s.Append(markerFor(0, 1, 0), c.done(0))
	s.Append(markerFor(0, 2, 0), c.done(1))
	r.NextFrame(t, kmsg.WriteTxnMarkers)
	r.Cut()
	for _, want := range []error{ErrConnLost, ErrNotSent} {
		if got := c.next(t); !errors.Is(got.Err, want) {
			t.Errorf("%+v, want %v", got, want)
		}
	}
}

// A broker that could not end a transaction gets no part of one, and goes on with plain batches.
func TestTransactionsAreDeclined(t *testing.T) {
	without := kversion.V4_0_0()
	without.SetMaxKeyVersion(int16(kmsg.WriteTxnMarkers), -1)
	for mode, offered := range map[AppendMode]*kversion.Versions{Pipelined: without, Serial: kversion.V4_0_0()} {
		_, addr := brokertest.New(t, kfake.MaxVersions(offered))
		a, c := newAppender(t, Config{BootstrapServer: addr}), newCollector()
		a.SetMode(mode)
		for i, next := range []Append{inTransaction(0, 1, 0), markerFor(0, 1, 0), plainIn(0)} {
			mustSession(t, a).Append(next, c.done(i))
		}
		for i, code := range []int16{kerr.UnsupportedVersion.Code, kerr.UnsupportedVersion.Code, 0} {
			if got := c.next(t); got.tag != i || got.Err != nil || got.Code != code || code == 0 && got.BaseOffset != 0 {
				t.Errorf("%s: result %d is %+v", mode, i, got)
			}
		}
	}
}

// Only codes about a transaction raise doubts. A denied transactional id must not go on failing plain batches.
func TestDenials(t *testing.T) {
	for _, c := range []struct {
		role          role
		code          int16
		doubts, apart bool
	}{
		{transactional, 19, true, false}, {transactional, 48, true, false}, {transactional, 49, true, false}, {transactional, 120, true, false},
		{transactional, 53, true, true}, {marker, 31, true, false},
		{ordinary, 19, false, false}, {marker, 47, false, false}, {transactional, 45, false, false}, {transactional, 0, false, false},
	} {
		s := stillSession(t)
		s.doubts = make(chan struct{}, 1)
		s.noteDenials(&request{id: identity{role: c.role}}, map[topicPartition]Result{{}: {Code: c.code}})
		if doubts, apart := len(s.doubts) == 1, len(requestsOf(s, inTransaction(0, 1, 0), plainIn(1))) == 2; doubts != c.doubts || apart != c.apart {
			t.Errorf("%+v: doubts %t, apart %t", c, doubts, apart)
		}
	}
}
