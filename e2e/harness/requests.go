//go:build e2e

package harness

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func Gzipped(raw []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(raw)
	_ = w.Close()
	return b.Bytes()
}

// LeaderEpochs returns what the broker at addr says of each partition's epoch.
func LeaderEpochs(ctx context.Context, addr, topic string) (map[int32]int32, error) {
	md, err := Metadata(ctx, addr, topic)
	if err != nil {
		return nil, err
	}
	epochs := map[int32]int32{}
	for _, p := range md.Topics[0].Partitions {
		epochs[p.Partition] = p.LeaderEpoch
	}
	return epochs, nil
}

// Metadata asks one node for one topic, without creating it.
func Metadata(ctx context.Context, addr, topic string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(9)
	tp := kmsg.NewMetadataRequestTopic()
	tp.Topic = new(topic)
	req.Topics = append(req.Topics, tp)
	resp, err := RawCall[*kmsg.MetadataResponse](ctx, addr, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 {
		return nil, fmt.Errorf("metadata of %s from %s: %d topics", topic, addr, len(resp.Topics))
	}
	if code := resp.Topics[0].ErrorCode; code != 0 {
		return nil, fmt.Errorf("metadata of %s from %s: %w", topic, addr, kerr.ErrorForCode(code))
	}
	return resp, nil
}

// IsUnknownTopic tells whether a node responded that the topic does not exist.
func IsUnknownTopic(err error) bool { return errors.Is(err, kerr.UnknownTopicOrPartition) }

// ErrNotYet turns "no error" into one, for probes that wait for a refusal.
func ErrNotYet(err error) error {
	if err == nil {
		return errors.New("the topic is still there")
	}
	return err
}

type TopicPartition struct {
	Topic     string
	Partition int32
}

// LeaderAddr returns where a partition's leader is reached, by any proxy that
// runs.
func (c *Cluster) LeaderAddr(ctx context.Context, topic string, partition, partitions int32) (string, error) {
	led, err := PartitionLeaders(ctx, c.Nodes[0], topic, partitions)
	if err != nil {
		return "", err
	}
	return c.Node(led[partition]).KafkaAddr(), nil
}

var RandomID = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`)

func CodeName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(code).Message
}

// FixedBatch is a batch whose every byte is known.
func FixedBatch(values ...string) Batch {
	return Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: values}
}

// Fixed encodes a batch with the fixed time, after change was made to its
// header, and with the checksum that goes with it.
func (b Batch) Fixed(change func(*kmsg.RecordBatch)) []byte {
	var rb kmsg.RecordBatch
	if err := rb.ReadFrom(b.Encode()); err != nil {
		panic(err) // what encode has just written
	}
	rb.FirstTimestamp, rb.MaxTimestamp = FixedTime, FixedTime
	if change != nil {
		change(&rb)
	}
	raw := rb.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], Castagnoli))
	return raw
}

func CommitOf(topic string, partition int32, offset int64) []kmsg.OffsetCommitRequestTopic {
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Partition, p.Offset, p.Metadata = partition, offset, new("metadata")
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	return []kmsg.OffsetCommitRequestTopic{t}
}

// FixedTime is every record's, so that timestamps can be compared.
var FixedTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).UnixMilli()

func APIVersionsRequest(version int16) *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.SetVersion(version)
	req.ClientSoftwareName, req.ClientSoftwareVersion = "e2e", "1.0"
	return req
}

// NewTopic is a topic with settings, as names and values.
func NewTopic(name string, partitions int32, settings ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, 1
	for i := 0; i < len(settings); i += 2 {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name, c.Value = settings[i], new(settings[i+1])
		t.Configs = append(t.Configs, c)
	}
	return t
}

func ReadResponse(r io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n < 4 || n > 64<<20 {
		return nil, fmt.Errorf("answer claims %d bytes", n)
	}
	frame := make([]byte, n)
	_, err := io.ReadFull(r, frame)
	return frame, err
}

// DecodeResponse decodes a response in its request's version, but for the one to
// an ApiVersions request of an unknown version, which is of version 0. Every
// byte must belong to the response.
func DecodeResponse(req kmsg.Request, body []byte) (kmsg.Response, error) {
	resp := req.ResponseKind()
	if _, ok := req.(*kmsg.ApiVersionsRequest); ok && req.GetVersion() > 4 {
		resp.SetVersion(0)
	} else if !ok && resp.IsFlexible() {
		r := kbin.Reader{Src: body}
		kmsg.SkipTags(&r)
		if err := r.Complete(); err != nil {
			return nil, err
		}
		body = r.Src
	}
	if err := resp.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("decode %s %d: %w", strings.TrimPrefix(fmt.Sprintf("%T", resp), "*kmsg."), req.GetVersion(), err)
	}
	return resp, nil
}
