package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
)

// slowLister is a broker that takes a while for each ListOffsets. A partition's offset is its
// number plus grown. It does not have the topic "gone".
type slowLister struct {
	t        *testing.T
	delay    time.Duration
	grown    atomic.Int64
	requests atomic.Int64
}

func slowReader(t *testing.T, delay time.Duration) (*Reader, *slowLister) {
	b := &slowLister{t: t, delay: delay}
	r := NewReader(Config{BootstrapServer: "broker:9092", Network: b})
	t.Cleanup(func() { _ = r.Close() })
	return r, b
}

func (b *slowLister) Dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		for b.respond(server) == nil {
		}
	}()
	return client, nil
}

func (b *slowLister) respond(conn net.Conn) error {
	var size int32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return err
	}

	var resp kmsg.Response = &kmsg.ApiVersionsResponse{Version: 3,
		ApiKeys: []kmsg.ApiVersionsResponseApiKey{{ApiKey: kmsg.ListOffsets.Int16(), MaxVersion: 4}}}
	if kmsg.Key(frame[1]) == kmsg.ListOffsets {
		req := kmsg.ListOffsetsRequest{Version: int16(frame[3])}
		if err := req.ReadFrom(frame[10+frame[9]:]); err != nil { // after the client id
			return err
		}
		resp = b.list(&req)
		watch.Pause(b.t.Context(), b.delay)
	}

	out := resp.AppendTo(frame[:8]) // keeps the correlation id
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	_, err := conn.Write(out)
	return err
}

func (b *slowLister) list(req *kmsg.ListOffsetsRequest) kmsg.Response {
	b.requests.Add(1)
	resp := &kmsg.ListOffsetsResponse{Version: req.Version}
	for _, topic := range req.Topics {
		listed := kmsg.ListOffsetsResponseTopic{Topic: topic.Topic}
		named := map[int32]bool{}
		for _, p := range topic.Partitions {
			one := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: int64(p.Partition) + b.grown.Load()}
			if topic.Topic == "gone" {
				one.ErrorCode = kerr.UnknownTopicOrPartition.Code
			} else if named[p.Partition] {
				one.ErrorCode = kerr.InvalidRequest.Code
			}
			named[p.Partition] = true
			listed.Partitions = append(listed.Partitions, one)
		}
		resp.Topics = append(resp.Topics, listed)
	}
	return resp
}

func TestAQueueTimesOutOnlyWithoutResponses(t *testing.T) {
	for delay, served := range map[time.Duration]bool{time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := slowReader(t, delay)
			began := time.Now()

			var failed atomic.Int64
			var all sync.WaitGroup
			for p := range int32(100) {
				all.Go(func() { // each timestamp needs a request of its own
					if _, err := r.OffsetAt(t.Context(), "orders", p, int64(p)); err != nil {
						failed.Add(1)
					}
				})
			}
			all.Wait()

			if served && failed.Load() > 0 {
				t.Errorf("%d requests failed at a broker that responds", failed.Load())
			}
			if !served && (failed.Load() < 100 || time.Since(began) > r.cfg.RequestTimeout) {
				t.Errorf("%d requests failed within %s at a broker that hangs", failed.Load(), time.Since(began))
			}
		})
	}
}

func TestPartitionsShareTheirListOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := slowReader(t, time.Second)

		var all sync.WaitGroup
		for _, topic := range []string{"orders", "orders", "payments", "gone"} {
			for p := range int32(250) {
				all.Go(func() {
					_, end, err := r.LogEnd(t.Context(), topic, p)
					if topic == "gone" && !errors.Is(err, ErrNoTopic) || topic != "gone" && (err != nil || end != int64(p)) {
						t.Errorf("%s/%d ends at %d: %v", topic, p, end, err)
					}
				})
			}
		}
		all.Wait()

		if n := b.requests.Load(); n > 6 {
			t.Errorf("1,000 log ends took %d requests", n)
		}
	})
}

func TestASharedListOffsetsIsFreshAndOutlivesItsSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b := slowReader(t, time.Second)
		impatient, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()

		// The second sends the request that the third has joined.
		for _, ctx := range []context.Context{t.Context(), impatient} {
			go func() { _, _ = r.StableOffset(ctx, "orders", 0) }()
			synctest.Wait()
		}
		b.grown.Store(7)

		offset, err := r.StableOffset(t.Context(), "orders", 0)
		if offset != 7 || err != nil {
			t.Errorf("got offset %d, want 7: %v", offset, err)
		}
	})
}
