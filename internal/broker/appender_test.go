package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"testing"
	"time"

	"lockstep/internal/testkit/testaddr"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// Pipelined batches get their offsets and callbacks in the order of the calls.
func TestAppendPipelinesInOrder(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr()}))

	const batches, count = 60, 3
	c := newCollector()
	for i := range batches {
		// The sequence makes the broker refuse any other order.
		s.Append(appendOf(brokertest.Topic, 1, makeBatch(int32(i*count), count, 20)), c.done(i))
	}
	for i := range batches {
		got := c.next(t)
		if got.tag != i || got.Err != nil || got.Code != 0 || got.BaseOffset != int64(i*count) {
			t.Fatalf("result %d: %+v, want offset %d", i, got, i*count)
		}
	}
	_, end, err := newReader(t, addr).LogEnd(brokertest.Context(t), brokertest.Topic, 1)
	if err != nil || end != batches*count {
		t.Fatalf("log end %d, %v, want %d", end, err, batches*count)
	}
}

func TestAppendKeepsUpToFiveRequestsInFlight(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr()}))
	r.Hold()
	c := newCollector()
	for i := range 8 {
		s.Append(appendOf(brokertest.Topic, 0, makeBatch(int32(i), 1, 10)), c.done(i))
	}
	for range 5 {
		nextProduce(t, r)
	}
	s.mu.Lock()
	inflight, queued := len(s.inflight), len(s.queues[topicPartition{brokertest.Topic, 0}].items)
	s.mu.Unlock()
	if inflight != 5 || queued != 3 {
		t.Fatalf("%d in flight and %d queued, want 5 and 3", inflight, queued)
	}
	r.Release()
	for i := range 8 {
		if got := c.next(t); got.tag != i || got.BaseOffset != int64(i) || got.Err != nil {
			t.Fatalf("result %d: %+v", i, got)
		}
	}
}

// Batches that were queued while all slots were taken share a request: one per partition,
// up to MaxRequestBytes. A larger batch waits for the next request, and smaller ones
// behind it do not wait for it.
func TestAppendCombinesPartitions(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{
		BootstrapServer: r.Addr(), MaxInFlightRequests: 1, MaxRequestBytes: 2000,
	}))
	r.Hold()
	c := newCollector()
	s.Append(appendOf(brokertest.Topic, 0, makeBatch(0, 1, 10)), c.done(0))
	nextProduce(t, r)

	s.Append(appendOf(brokertest.Topic, 0, makeBatch(1, 1, 10)), c.done(1))
	s.Append(appendOf(brokertest.Topic, 0, makeBatch(2, 1, 10)), c.done(2))
	s.Append(appendOf(brokertest.Topic, 1, makeBatch(0, 1, 10)), c.done(3))
	s.Append(appendOf(brokertest.Topic, 2, makeBatch(0, 1, 5000)), c.done(4))
	s.Append(appendOf(brokertest.Topic, 3, makeBatch(0, 1, 10)), c.done(5))
	r.Release()

	want := []map[int32]bool{{0: true, 1: true, 3: true}, {2: true, 0: true}}
	for i, w := range want {
		got := nextProduce(t, r)
		for p := range got {
			if !w[p] {
				t.Fatalf("request %d carries %v, want partitions %v", i, got, w)
			}
		}
		if len(got) != len(w) {
			t.Fatalf("request %d carries %v, want partitions %v", i, got, w)
		}
	}
	for range 6 {
		if got := c.next(t); got.Err != nil || got.Code != 0 {
			t.Fatalf("result %+v", got)
		}
	}
}

// A refusal is a Code. The connection stays open, and the other batches of the request are not
// affected.
func TestAppendReportsRefusal(t *testing.T) {
	_, addr := brokertest.New(t)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: addr}))
	if got := mustAppend(t, s, 0, makeBatch(0, 2, 10)); got.Err != nil || got.Code != 0 {
		t.Fatalf("first append: %+v", got)
	}
	if got := mustAppend(t, s, 0, makeBatch(9, 1, 10)); got.Err != nil || got.Code != kerr.OutOfOrderSequenceNumber.Code {
		t.Fatalf("append with a gap: %+v", got)
	}
	if got := mustAppend(t, s, 99, makeBatch(0, 1, 10)); got.Err != nil || got.Code != kerr.UnknownTopicOrPartition.Code {
		t.Fatalf("append to no partition: %+v", got)
	}
	if got := mustAppend(t, s, 0, makeBatch(0, 2, 10)); got.Err != nil || got.Code != 0 || got.BaseOffset != 0 {
		t.Fatalf("repeat: %+v, want offset 0 again", got)
	}
	if got := mustAppend(t, s, 0, makeBatch(2, 1, 10)); got.Err != nil || got.Code != 0 || got.BaseOffset != 2 {
		t.Fatalf("append after refusal: %+v", got)
	}
}

// A callback may queue another batch, even while the session ends.
func TestAppendFromCallback(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr()}))
	r.Hold()
	c := newCollector()
	s.Append(appendOf(brokertest.Topic, 0, makeBatch(0, 1, 10)), func(res Result) {
		c.done(1)(res)
		s.Append(appendOf(brokertest.Topic, 0, makeBatch(1, 1, 10)), c.done(2))
	})
	nextProduce(t, r)
	r.Cut()
	if got := c.next(t); got.tag != 1 || !errors.Is(got.Err, ErrConnLost) {
		t.Fatalf("first: %+v", got)
	}
	if got := c.next(t); got.tag != 2 || !errors.Is(got.Err, ErrNotSent) {
		t.Fatalf("second: %+v", got)
	}
}

func TestAppendUnansweredEndsTheSession(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr(), RequestTimeout: 150 * time.Millisecond}))
	// Idle for longer than the timeout is fine: nothing is outstanding.
	select {
	case <-s.Done():
		t.Fatalf("idle session ended: %v", s.cause)
	case <-time.After(300 * time.Millisecond):
	}
	r.Hold()
	if got := mustAppend(t, s, 0, makeBatch(0, 1, 10)); !errors.Is(got.Err, ErrConnLost) {
		t.Fatalf("unanswered append: %+v", got)
	}
	<-s.Done()
}

// If a response lacks a partition, its outcome is unknown and the session ends.
func TestAppendAnswerWithoutPartition(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr()}))
	r.EditResponses(func(frame []byte) []byte {
		resp := kmsg.NewPtrProduceResponse()
		resp.Version = s.produceVersion
		out := append([]byte(nil), frame[:8]...)
		if resp.IsFlexible() {
			out = append(out, 0)
		}
		out = resp.AppendTo(out)
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		return out
	})
	if got := mustAppend(t, s, 0, makeBatch(0, 1, 10)); !errors.Is(got.Err, ErrConnLost) || !errors.Is(got.Err, ErrMalformed) {
		t.Fatalf("append: %+v", got)
	}
	<-s.Done()
}

func TestAppendWrongCorrelationEndsTheSession(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr()}))
	r.EditResponses(func(frame []byte) []byte { frame[7]++; return frame })
	if got := mustAppend(t, s, 0, makeBatch(0, 1, 10)); !errors.Is(got.Err, ErrConnLost) {
		t.Fatalf("append: %+v", got)
	}
	<-s.Done()
}

func TestSessionKeepAlive(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr(), KeepAlive: 20 * time.Millisecond}))
	r.NextFrame(t, kmsg.ApiVersions) // the handshake
	for range 8 {                    // more than the slots, so responses give slots back
		r.NextFrame(t, kmsg.ApiVersions)
	}
	if got := mustAppend(t, s, 0, makeBatch(0, 1, 10)); got.Err != nil {
		t.Fatalf("append between keep-alives: %+v", got)
	}
}

func TestSessionSharesOneDial(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	r.Hold() // the handshake cannot finish before everyone waits
	a := newAppender(t, Config{BootstrapServer: r.Addr()})
	var wg sync.WaitGroup
	sessions := make([]*Session, 20)
	for i := range sessions {
		wg.Go(func() {
			sessions[i], _ = a.Session(context.Background())
		})
	}
	r.NextFrame(t, kmsg.ApiVersions)
	r.Release()
	wg.Wait()
	for _, s := range sessions {
		if s == nil || s != sessions[0] {
			t.Fatal("callers got different sessions")
		}
	}
	if n := r.DialCount(); n != 1 {
		t.Fatalf("%d dials, want 1", n)
	}
}

func TestSessionUnreachable(t *testing.T) {
	addr := testaddr.Local().Free(t)
	a := newAppender(t, Config{BootstrapServer: addr})
	if _, err := a.Session(brokertest.Context(t)); !errors.Is(err, ErrUnreachable) {
		t.Fatalf("session without a broker: %v", err)
	}
}

func TestAppenderClose(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	a := newAppender(t, Config{BootstrapServer: r.Addr()})
	s := mustSession(t, a)
	r.Hold()
	c := newCollector()
	s.Append(appendOf(brokertest.Topic, 0, makeBatch(0, 1, 10)), c.done(0))
	nextProduce(t, r)
	for range 2 {
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if len(c.ch) != 1 {
		t.Fatal("Close returned before the callback of an unanswered append")
	}
	if got := c.next(t); !errors.Is(got.Err, ErrConnLost) || !errors.Is(got.Err, ErrClosed) {
		t.Fatalf("result %+v", got)
	}
	if _, err := a.Session(brokertest.Context(t)); !errors.Is(err, ErrClosed) {
		t.Fatalf("session after Close: %v", err)
	}
}

// Only as many large batches are in flight as keep the broker busy, so that a small batch
// does not wait for many large ones.
func TestAppendKeepsFewLargeRequestsInFlight(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	s := mustSession(t, newAppender(t, Config{BootstrapServer: r.Addr(), MaxRequestBytes: 10_000}))
	r.Hold()
	c := newCollector()
	for i := range 5 {
		s.Append(appendOf(brokertest.Topic, 0, makeBatch(int32(i), 1, 12_000)), c.done(i))
	}
	for range busyRequests {
		nextProduce(t, r)
	}
	s.mu.Lock()
	inflight, queued := len(s.inflight), len(s.queues[topicPartition{brokertest.Topic, 0}].items)
	s.mu.Unlock()
	if inflight != busyRequests || queued != 5-busyRequests {
		t.Errorf("%d in flight and %d queued, want %d and %d", inflight, queued, busyRequests, 5-busyRequests)
	}
	r.Release()
	for i := range 5 {
		if got := c.next(t); got.tag != i || got.Err != nil {
			t.Fatalf("result %d: %+v", i, got)
		}
	}
}
