//go:build e2e

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// reading is one partition of the feature read.
type reading struct {
	topic     string
	partition int32
	from, end int64 // from is negative for the beginning of the log

	// The Go libraries do not tell how far they have read if the last offsets have no visible record. The
	// offset of their latest Fetch does. Each of them hands over a response's records before it fetches again.
	fetchOffset atomic.Int64
	atEnd       context.Context // ends with the first Fetch at the log end, or when the time is over
	reachEnd    context.CancelFunc

	// These belong to the goroutine that reads the partition.
	records       []string
	position, lag int64
}

func (r *reading) add(offset int64, at time.Time, key, value []byte, headers []string) {
	r.records = append(r.records, fmt.Sprintf("%d %d key=%s value=%s %q", offset, at.UnixMilli(), quoted(key), quoted(value), headers))
}

func quoted(b []byte) string {
	if b == nil {
		return "null"
	}
	return strconv.QuoteToASCII(string(b))
}

func (r *reading) fetchedAt(offset int64) {
	r.fetchOffset.Store(offset)
	if offset >= r.end {
		r.reachEnd()
	}
}

// endsAt takes the latest Fetch for the position, and the end offset that the library reports for the lag.
func (r *reading) endsAt(endOffset int64) {
	r.position = r.fetchOffset.Load()
	r.lag = endOffset - r.position
}

// readings are all partitions of one read. The map and the slice are complete before the first connection.
type readings struct {
	all     []*reading
	byTopic map[string][]*reading
	names   sync.Map // of the topics, by their ids
}

// readLogs runs the feature read with one library, and prints what it got, also if the time ran out.
func readLogs(ctx context.Context, o options, read func(context.Context, options, *readings) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(o.number("within"))*time.Second)
	defer cancel()

	rs := &readings{byTopic: map[string][]*reading{}}
	for log := range strings.SplitSeq(o["logs"], ",") {
		for p := range int32(o.number("partitions")) {
			r := &reading{partition: p}
			if _, err := fmt.Sscan(strings.ReplaceAll(log, ":", " "), &r.topic, &r.from, &r.end); err != nil {
				return fmt.Errorf("parse the log %q: %w", log, err)
			}
			r.fetchOffset.Store(-1)
			r.atEnd, r.reachEnd = context.WithCancel(ctx)
			rs.all, rs.byTopic[r.topic] = append(rs.all, r), append(rs.byTopic[r.topic], r)
		}
	}

	if err := read(ctx, o, rs); err != nil {
		return err
	}
	for _, r := range rs.all {
		emit(event{Event: "partition", Topic: r.topic, Partition: r.partition,
			Finished: r.fetchOffset.Load() >= r.end, Offset: r.position, Lag: r.lag, Records: r.records})
	}
	return nil
}

// together calls f for all partitions at the same time.
func (rs *readings) together(f func(*reading) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(rs.all))
	for i, r := range rs.all {
		wg.Go(func() {
			if err := f(r); err != nil {
				errs[i] = fmt.Errorf("%s/%d: %w", r.topic, r.partition, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// DialContext returns a connection that notes the offsets of the Fetch requests that are written to it.
func (rs *readings) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &watchedConn{Conn: conn, readings: rs}, nil
}

// Dial is DialContext for sarama.
func (rs *readings) Dial(network, address string) (net.Conn, error) {
	return rs.DialContext(context.Background(), network, address)
}

type watchedConn struct {
	net.Conn
	readings *readings
	pending  []byte // the beginning of a request
}

func (c *watchedConn) Write(b []byte) (int, error) {
	c.pending = append(c.pending, b...)
	for len(c.pending) >= 4 {
		end := 4 + int(binary.BigEndian.Uint32(c.pending))
		if len(c.pending) < end {
			break
		}
		if err := c.readings.noteRequest(c.pending[4:end]); err != nil {
			return 0, err
		}
		c.pending = c.pending[end:]
	}
	return c.Conn.Write(b)
}

func (rs *readings) noteRequest(frame []byte) error {
	in := kbin.Reader{Src: frame}
	if in.Int16() != int16(kmsg.Fetch) {
		return nil
	}
	req := kmsg.FetchRequest{Version: in.Int16()}
	in.Int32()          // the correlation id
	in.NullableString() // the client id
	if req.IsFlexible() {
		kmsg.SkipTags(&in)
	}
	if err := req.ReadFrom(in.Src); err != nil {
		return fmt.Errorf("decode the library's Fetch: %w", err)
	}

	for _, t := range req.Topics {
		if name, ok := rs.names.Load(t.TopicID); ok {
			t.Topic = name.(string)
		}
		for _, p := range t.Partitions {
			rs.byTopic[t.Topic][p.Partition].fetchedAt(p.FetchOffset)
		}
	}
	return nil
}
