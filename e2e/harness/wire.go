//go:build e2e

package harness

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RawCall sends one request over a connection of its own, straight to addr, at
// the version set in req, and decodes the response. There is no client between
// that could retry, cache or go to another address.
func RawCall[R kmsg.Response](ctx context.Context, addr string, req kmsg.Request) (R, error) {
	var none R
	resp, err := RawRoundTrip(ctx, addr, req)
	if err != nil {
		return none, fmt.Errorf("%s at %s: %w", kmsg.NameForKey(req.Key()), addr, err)
	}
	return resp.(R), nil
}

func RawRoundTrip(ctx context.Context, addr string, req kmsg.Request) (kmsg.Response, error) {
	c := KeptConn{Addr: addr}
	defer c.Close()
	return c.RoundTrip(ctx, req)
}

// KeptConn connects at its first request. After an error its owner closes it.
type KeptConn struct {
	Addr string
	Conn net.Conn
}

func (c *KeptConn) Close() {
	if c.Conn != nil {
		c.Conn.Close()
		c.Conn = nil
	}
}

func (c *KeptConn) RoundTrip(ctx context.Context, req kmsg.Request) (_ kmsg.Response, err error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(10 * time.Second)
	}
	if c.Conn == nil {
		if c.Conn, err = (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", c.Addr); err != nil {
			return nil, err
		}
	}
	if err := c.Conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	return RoundTripOn(c.Conn, req)
}

// RoundTripOn asks on a connection on which nothing else is under way.
func RoundTripOn(conn net.Conn, req kmsg.Request) (kmsg.Response, error) {
	const correlation = 7
	f := kmsg.NewRequestFormatter(kmsg.FormatterClientID("e2e"))
	if _, err := conn.Write(f.AppendRequest(nil, req, correlation)); err != nil {
		return nil, err
	}
	body, err := ReadResponse(conn)
	if err != nil {
		return nil, err
	}
	if got := binary.BigEndian.Uint32(body); got != correlation {
		return nil, fmt.Errorf("correlation id %d, want %d", got, correlation)
	}
	body = body[4:]
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
		r := kbin.Reader{Src: body}
		kmsg.SkipTags(&r)
		if err := r.Complete(); err != nil {
			return nil, err
		}
		body = r.Src
	}
	return resp, resp.ReadFrom(body)
}

// Batch is what a producer would send for one partition.
type Batch struct {
	ProducerID int64 // -1: not idempotent
	Epoch      int16
	Sequence   int32
	Values     []string
}

var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the record batch, uncompressed, magic 2.
func (b Batch) Encode() []byte {
	var records []byte
	for i, v := range b.Values {
		r := kmsg.NewRecord()
		r.OffsetDelta = int32(i)
		r.Value = []byte(v)
		// The length field counts what follows it; measured with a length of
		// one byte (varint 0) in front.
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		records = r.AppendTo(records)
	}
	rb := kmsg.NewRecordBatch()
	rb.Magic = 2
	rb.PartitionLeaderEpoch = -1
	rb.LastOffsetDelta = int32(len(b.Values) - 1)
	rb.FirstTimestamp = time.Now().UnixMilli()
	rb.MaxTimestamp = rb.FirstTimestamp
	rb.ProducerID, rb.ProducerEpoch, rb.FirstSequence = b.ProducerID, b.Epoch, b.Sequence
	rb.NumRecords = int32(len(b.Values))
	rb.Records = records
	raw := rb.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], Castagnoli))
	return raw
}

// RawProduce sends one batch with acks=all and returns the base offset and the
// Kafka error code of the response.
func RawProduce(ctx context.Context, addr, topic string, partition int32, b Batch) (base int64, code int16, err error) {
	base, code, _, err = RawProduceBytes(ctx, addr, topic, partition, b.Encode(), 5*time.Second)
	return base, code, err
}

// RawProduceBytes is RawProduce of bytes as they are; it returns the response's
// message too.
func RawProduceBytes(ctx context.Context, addr, topic string, partition int32, records []byte, timeout time.Duration) (base int64, code int16, message string, err error) {
	resp, err := RawCall[*kmsg.ProduceResponse](ctx, addr, RawProduceRequest(topic, partition, records, timeout))
	if err != nil {
		return 0, 0, "", err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, 0, "", errors.New("produce answer does not name the one partition asked for")
	}
	got := resp.Topics[0].Partitions[0]
	if got.ErrorMessage != nil {
		message = *got.ErrorMessage
	}
	return got.BaseOffset, got.ErrorCode, message, nil
}

// RawProduceRequest is a Produce of one partition with acks=all.
func RawProduceRequest(topic string, partition int32, records []byte, timeout time.Duration) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(9)
	req.Acks, req.TimeoutMillis = -1, int32(timeout.Milliseconds())
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = partition, records
	tp := kmsg.NewProduceRequestTopic()
	tp.Topic, tp.Partitions = topic, append(tp.Partitions, p)
	req.Topics = append(req.Topics, tp)
	return req
}

// EndOffset asks for the offset after the last record (ListOffsets, LATEST).
func EndOffset(ctx context.Context, addr, topic string, partition int32) (int64, error) {
	return ListOffset(ctx, addr, topic, partition, -1)
}

// ListOffset asks for the offset that a timestamp stands for: -1 the end, -2
// the start of the log.
func ListOffset(ctx context.Context, addr, topic string, partition int32, timestamp int64) (int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.SetVersion(6)
	req.ReplicaID = -1
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp, p.CurrentLeaderEpoch = partition, timestamp, -1
	tp := kmsg.NewListOffsetsRequestTopic()
	tp.Topic, tp.Partitions = topic, append(tp.Partitions, p)
	req.Topics = append(req.Topics, tp)
	resp, err := RawCall[*kmsg.ListOffsetsResponse](ctx, addr, req)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errors.New("list offsets answer does not name the one partition asked for")
	}
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 {
		return 0, fmt.Errorf("offset of %s/%d at %s: error code %d", topic, partition, addr, got.ErrorCode)
	}
	return got.Offset, nil
}

// CreateTopic asks addr for a topic; it is raw so that the response of this very
// node is seen.
func CreateTopic(ctx context.Context, addr, topic string, partitions int32, replication int16) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 20_000
	tp := kmsg.NewCreateTopicsRequestTopic()
	tp.Topic, tp.NumPartitions, tp.ReplicationFactor = topic, partitions, replication
	req.Topics = append(req.Topics, tp)
	resp, err := RawCall[*kmsg.CreateTopicsResponse](ctx, addr, req)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != 0 {
		return fmt.Errorf("create topic %s at %s: refused: %s", topic, addr, TopicError(resp.Topics))
	}
	return nil
}

func TopicError(ts []kmsg.CreateTopicsResponseTopic) string {
	if len(ts) != 1 {
		return fmt.Sprintf("%d topics in the answer", len(ts))
	}
	msg := ""
	if ts[0].ErrorMessage != nil {
		msg = *ts[0].ErrorMessage
	}
	return fmt.Sprintf("error code %d %s", ts[0].ErrorCode, msg)
}

// CreateLocalTopic creates a topic on a bare broker and returns when its
// partitions are served, which is a moment after the creation was acknowledged.
func CreateLocalTopic(ctx context.Context, addr, topic string, partitions int32) error {
	if err := CreateTopic(ctx, addr, topic, partitions, 1); err != nil {
		return err
	}
	return waitServed(ctx, addr, topic, partitions)
}

func waitServed(ctx context.Context, addr, topic string, partitions int32) error {
	return WaitUntil(ctx, 20*time.Millisecond, func(ctx context.Context) error {
		for p := range partitions {
			if _, err := EndOffset(ctx, addr, topic, p); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteTopic asks addr to delete a topic.
func DeleteTopic(ctx context.Context, addr, topic string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.SetVersion(4)
	req.TimeoutMillis = 20_000
	req.TopicNames = []string{topic}
	resp, err := RawCall[*kmsg.DeleteTopicsResponse](ctx, addr, req)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != 0 {
		return fmt.Errorf("delete topic %s at %s: refused: %+v", topic, addr, resp.Topics)
	}
	return nil
}
