package server

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/memory"
)

// TestLargeRequestOfManyPartitions sends what franz-go makes of a full buffer: a
// batch of a megabyte for each of 48 partitions. One batch is above its topic's
// limit and is refused alone.
func TestLargeRequestOfManyPartitions(t *testing.T) {
	const partitions, tooLarge = 48, 7
	f := newFixture(t, nil)
	f.createTopic("orders", partitions, nil)
	c := f.dial()
	batch := batchOf(strings.Repeat("x", 1<<20-200))
	req := produceTo("orders", 0, batch)
	for p := int32(1); p < partitions; p++ {
		part := kmsg.NewProduceRequestTopicPartition()
		part.Partition, part.Records = p, batch
		if p == tooLarge {
			part.Records = batchOf(strings.Repeat("x", 1<<20+200))
		}
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, part)
	}
	for round := range int64(2) {
		resp := do[*kmsg.ProduceResponse](c, 9, req)
		if n := len(resp.Topics[0].Partitions); n != partitions {
			t.Fatalf("%d partitions are answered", n)
		}
		for _, p := range resp.Topics[0].Partitions {
			code, offset := int16(0), round
			if p.Partition == tooLarge {
				code, offset = kerr.MessageTooLarge.Code, -1
			}
			if p.ErrorCode != code || p.BaseOffset != offset {
				t.Errorf("partition %d: code %d, base offset %d, want %d and %d", p.Partition, p.ErrorCode, p.BaseOffset, code, offset)
			}
		}
	}
	eventually(t, "the budget to be given back", func() bool { return f.srv.requests.InUse() == 0 && c.budgetOf(f) == 0 })
}

// budgetOf is what the only connection has in flight.
func (c *rawClient) budgetOf(f *fixture) int64 { return f.srv.snapshot()[0].budget.InUse() }

// TestRequestOverASlowLine: a request may take any time as long as its bytes come.
func TestRequestOverASlowLine(t *testing.T) { simulate(t, requestOverASlowLine) }

func requestOverASlowLine(t *testing.T, on network) {
	const timeout = 200 * time.Millisecond
	f := newFixtureOn(t, on, func(cfg *Config) { cfg.Limits.PartialRequestTimeout = timeout })
	f.createTopic("orders", 1, nil)
	c := f.dial()
	req := produceTo("orders", 0, batchOf(strings.Repeat("x", 1<<18)))
	frame := kafkawire.AppendRequest(nil, kafkawire.RequestHeader{CorrelationID: 9}, req)
	line := time.NewTicker(timeout / 4)
	defer line.Stop()
	for piece := range slices.Chunk(frame, len(frame)/20) {
		<-line.C
		c.write(piece)
	}
	if resp := receive[*kmsg.ProduceResponse](c, 9, req); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("error %d", resp.Topics[0].Partitions[0].ErrorCode)
	}
}

// claim begins a Produce of size bytes and sends n of them.
func (c *rawClient) claim(size int32, n int) {
	c.t.Helper()
	c.write(append(resized(headerOnly(int16(kmsg.Produce), 9), size), make([]byte, n)...))
}

// TestClaimedSizesHoldNothing has a hundred clients claim the largest request and send nearly
// nothing of it.
func TestClaimedSizesHoldNothing(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	for range 100 {
		c := f.dial()
		c.write([]byte{0x06, 0x40, 0, 0})
	}
	eventually(t, "all to be read", func() bool { return len(f.srv.snapshot()) == 100 })
	other := f.dial()
	if resp := do[*kmsg.ProduceResponse](other, 9, produceTo("orders", 0, batchOf(strings.Repeat("x", 1<<19)))); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("error %d", resp.Topics[0].Partitions[0].ErrorCode)
	}
	eventually(t, "nothing to be held", func() bool { return f.srv.requests.InUse() == 0 })
}

// TestHalfSentRequestsGiveWay fills the memory with requests of which a few bytes come now and
// then. They are closed only when another client waits for the memory.
func TestHalfSentRequestsGiveWay(t *testing.T) { simulate(t, halfSentRequestsGiveWay) }

func halfSentRequestsGiveWay(t *testing.T, on network) {
	const timeout = 100 * time.Millisecond
	f := newFixtureOn(t, on, func(cfg *Config) {
		cfg.Limits.PartialRequestTimeout = timeout
		cfg.Limits.MaxFrameBytes, cfg.Limits.MaxInflightBytes = 8<<20, 8<<20
	})
	f.createTopic("orders", 3, nil)
	slow := f.dial()
	slow.claim(8<<20, 5<<20)
	eventually(t, "the memory to be taken", func() bool { return f.srv.requests.InUse() == 8<<20 })
	drip := time.NewTicker(timeout / 2)
	defer drip.Stop()
	for range 6 {
		<-drip.C
		slow.write([]byte{0})
	}
	if f.srv.requests.InUse() != 8<<20 {
		t.Error("a slow client was closed though nobody else needed the memory")
	}
	other := f.dial()
	batch := batchOf(strings.Repeat("x", 1<<19))
	req := produceTo("orders", 0, batch)
	for p := range int32(2) { // a small one would not need that memory
		part := kmsg.NewProduceRequestTopicPartition()
		part.Partition, part.Records = p+1, batch
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, part)
	}
	corr := other.send(req)
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		for range drip.C {
			if _, err := slow.nc.Write([]byte{0}); err != nil {
				return
			}
		}
	}()
	if resp := receive[*kmsg.ProduceResponse](other, corr, req); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("error %d", resp.Topics[0].Partitions[0].ErrorCode)
	}
	<-gone
}

// TestOnlyProduceIsLarge refuses a list of names that would take gigabytes.
func TestOnlyProduceIsLarge(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	c.write(resized(headerOnly(int16(kmsg.Metadata), 9), maxOtherRequest+1))
	c.closed()
	eventually(t, "the log line", func() bool { return len(f.log.lines("request exceeds the size limit", "Metadata")) == 1 })
}

// TestLargeRequestsNeedAuthentication: a client that has not authenticated gets no memory for a
// large request.
func TestLargeRequestsNeedAuthentication(t *testing.T) {
	f := newFixture(t, func(cfg *Config) { cfg.Listeners[0].SASL = true })
	c := f.dial()
	c.claim(maxToken+1, 0)
	c.closed()
	eventually(t, "the log line", func() bool { return len(f.log.lines("request before authentication", "bytes")) == 1 })
}

// TestRequestBufferGrows: a client gets memory for the bytes that it has sent. A buffer and its
// larger copy together are little more than the request.
func TestRequestBufferGrows(t *testing.T) {
	for _, size := range []int{1, firstStep, firstStep + 1, 1<<20 + 1, 16<<20 + 1, 30_000_000, 64<<20 + 1, kafkawire.MaxFrameSize} {
		steps := 0
		for have := 0; have < size; steps++ {
			next := nextSize(have, size)
			if next <= have || next > max(firstStep, growthFactor*have) || next > size {
				t.Fatalf("of %d bytes %d have come: the buffer becomes %d", size, have, next)
			}
			if have > size/growthFactor+1 {
				t.Errorf("of %d bytes %d are copied", size, have)
			}
			have = next
		}
		if steps > 8 {
			t.Errorf("%d bytes are read in %d steps", size, steps)
		}
	}
}

// TestLargeAnswerToASlowReader reads the metadata of many topics slowly. Another client is
// served in the meantime.
func TestLargeAnswerToASlowReader(t *testing.T) { simulate(t, largeAnswerToASlowReader) }

func largeAnswerToASlowReader(t *testing.T, on network) {
	const topics = 10_000
	f := newFixtureOn(t, partialWrites{on}, noAuthorizer)
	f.cluster.update(func(v *proxy.View) {
		for i := range topics {
			name := fmt.Sprintf("%05d-%s", i, strings.Repeat("n", 243))
			v.Topics.Put(&proxy.Topic{ID: uint64(i), Name: name, Partitions: []proxy.Partition{{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1}}}})
		}
	})
	timeout := f.srv.cfg.Limits.WriteTimeout
	c, other := f.dial(), f.dial()
	deadline := time.Now().Add(10 * timeout)
	if err := errors.Join(c.nc.SetDeadline(deadline), other.nc.SetDeadline(deadline)); err != nil {
		t.Fatal(err)
	}

	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(9)
	corr := c.send(req)
	answer := &slowReader{r: c.nc, pause: func() {
		<-time.After(timeout / 10) // ten reads are less than writePiece, so the server's writes time out
		other.alive()
	}}
	frame, err := wiretest.ReadResponseFrame(bufio.NewReaderSize(answer, socketChunk), kafkawire.MaxFrameSize)
	if err != nil {
		t.Fatalf("after %d bytes: %v; the log has %q", answer.bytes, err, f.log.lines())
	}
	resp, err := decodeAny[*kmsg.MetadataResponse](req, frame)
	if err != nil || len(resp.Topics) != topics {
		t.Fatalf("answer %d: %d topics, %v", corr, len(resp.Topics), err)
	}
}

// slowReader pauses before each small read, until it has seen some pieces.
type slowReader struct {
	r     io.Reader
	pause func()
	bytes int
}

func (s *slowReader) Read(b []byte) (int, error) {
	if s.bytes < 3*writePiece {
		s.pause()
		b = b[:min(len(b), socketChunk)]
	}
	n, err := s.r.Read(b)
	s.bytes += n
	return n, err
}

// FuzzReadFrame sends any bytes in pieces of any size: what is read is what
// wiretest.ReadFrame makes of all at once, and nothing is held after an error.
func FuzzReadFrame(f *testing.F) {
	produce := headerOnly(int16(kmsg.Produce), 9)
	f.Add(produce, uint32(0), uint32(3))
	f.Add(resized(produce, 3<<20), uint32(3<<20), uint32(100_000))
	f.Add(resized(produce, 100<<10), uint32(300<<10), uint32(1<<20))
	f.Add(resized(produce, 2<<20), uint32(1<<20), uint32(70_000))
	f.Add([]byte{0x16, 3, 1, 0}, uint32(0), uint32(1))
	f.Add(resized(headerOnly(int16(kmsg.Metadata), 9), maxOtherRequest+1), uint32(8), uint32(8))
	s := &Server{cfg: Config{Limits: Limits{MaxFrameBytes: 20 << 20, PartialRequestTimeout: patience}}, requests: memory.NewRequests(20<<20, 20<<20)}
	f.Fuzz(func(t *testing.T, head []byte, more, piece uint32) {
		all := append(bytes.Clone(head), bytes.Repeat([]byte{7}, int(more%(4<<20)))...)
		near, far := net.Pipe()
		defer near.Close()
		go func() {
			defer far.Close()
			for part := range slices.Chunk(all, int(max(piece, uint32(len(all)/1000), 1))) {
				if _, err := far.Write(part); err != nil {
					return
				}
			}
		}()
		c := &conn{srv: s, nc: near, br: bufio.NewReaderSize(near, 16<<10), Context: t.Context(), budget: memory.NewBudget(1 << 20),
			session: session{login: loginOptional}}
		want, wantErr := wiretest.ReadFrame(bytes.NewReader(all), 20<<20)
		got, held, err := c.readFrame()
		if errors.Is(err, errNotProduce) {
			return
		}
		if (err == nil) != (wantErr == nil) || !bytes.Equal(got, want) {
			t.Fatalf("%d bytes, %v, want %d, %v", len(got), err, len(want), wantErr)
		}
		held.Release()
		if s.requests.InUse() != 0 || c.budget.InUse() != 0 {
			t.Fatalf("%d bytes are held after %v", s.requests.InUse(), err)
		}
	})
}
