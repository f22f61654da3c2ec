//go:build e2e

package following

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// topic is a topic of the broker. Tests write to its partition 0, unless they say otherwise.
type topic struct {
	name       string
	id         [16]byte
	partitions int32
}

func (t topic) first() partitionID { return partitionID{t.id, 0} }

// uncleanElections lets the broker lead although it is not in the ISR, as after its restart. It is the only real replica.
const uncleanElections = "unclean.leader.election.enable"

// create makes a topic that the broker follows. configs are names and values.
func (s *scene) create(name string, partitions int32, configs ...string) topic {
	s.t.Helper()
	return s.createOn([]int32{leaderID, brokerID}, name, partitions, append(configs, uncleanElections, "true")...)
}

func (s *scene) createOn(replicas []int32, name string, partitions int32, configs ...string) topic {
	s.t.Helper()
	asked := harness.NewTopic(name, -1, configs...)
	asked.ReplicationFactor = -1
	for number := range partitions {
		asked.ReplicaAssignment = append(asked.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: number, Replicas: replicas})
	}
	resp := s.ask[*kmsg.CreateTopicsResponse](&kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{asked}})
	s.succeed("create "+name, resp.Topics[0].ErrorCode)

	t := topic{name, resp.Topics[0].TopicID, partitions}
	s.awaitOffset(t, latest, 0)
	return t
}

// record returns a batch of one record, whose value is its offset.
func record(offset int64, key string) kmsg.RecordBatch {
	return batchOf(offset, []byte(key), fmt.Append(nil, offset))
}

func batchOf(offset int64, key, value []byte) kmsg.RecordBatch {
	r := kmsg.Record{Key: key, Value: value}
	r.Length = int32(len(r.AppendTo(nil)) - 1) // without the one byte of the length 0
	now := time.Now().UnixMilli()
	return kmsg.RecordBatch{FirstOffset: offset, Magic: 2, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: r.AppendTo(nil)}
}

// sealed sets a batch's length and checksum.
func sealed(b kmsg.RecordBatch) kmsg.RecordBatch {
	const lengthEnd, checksumEnd = 12, 21
	raw := b.AppendTo(nil)
	b.Length = int32(len(raw) - lengthEnd)
	b.CRC = int32(crc32.Checksum(raw[checksumEnd:], harness.Castagnoli))
	return b
}

// Attributes of a batch.
const (
	transactional = 0x10
	control       = 0x20
)

func inTransaction(b kmsg.RecordBatch, producer int64, sequence int32) kmsg.RecordBatch {
	b.Attributes |= transactional
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = producer, 0, sequence
	return b
}

func marker(offset, producer int64, kind kmsg.ControlRecordKeyType) kmsg.RecordBatch {
	key := binary.BigEndian.AppendUint32(nil, uint32(kind))
	b := inTransaction(batchOf(offset, key, make([]byte, 6)), producer, -1)
	b.Attributes |= control
	return b
}

// offer adds batches to the leader's log.
func (s *scene) offer(id partitionID, batches ...kmsg.RecordBatch) {
	s.leader.change(id, func(log *leaderLog) {
		for _, b := range batches {
			log.batches = append(log.batches, sealed(b))
		}
	})
}

// write returns when the broker has the batches.
func (s *scene) write(t topic, batches ...kmsg.RecordBatch) {
	s.t.Helper()
	s.offer(t.first(), batches...)
	s.awaitOffset(t, latest, endOf(&batches[len(batches)-1]))
}

// writeAt writes a record at each offset.
func (s *scene) writeAt(t topic, offsets ...int64) {
	s.t.Helper()
	var batches []kmsg.RecordBatch
	for _, offset := range offsets {
		batches = append(batches, record(offset, "key"))
	}
	s.write(t, batches...)
}

// The timestamps of ListOffsets.
const (
	latest   = -1
	earliest = -2
)

// The replica ids of ListOffsets. A follower responds only to the second.
const (
	asConsumer = -1
	asDebugger = -2
)

func (s *scene) listOffsets(t topic, timestamp int64) ([]int64, error) {
	return s.listOffsetsAs(asDebugger, t, timestamp)
}

func (s *scene) listOffsetsAs(replica int32, t topic, timestamp int64) ([]int64, error) {
	asked := kmsg.ListOffsetsRequestTopic{Topic: t.name}
	for number := range t.partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: number, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	resp, err := s.try[*kmsg.ListOffsetsResponse](&kmsg.ListOffsetsRequest{Version: 6, ReplicaID: replica, Topics: []kmsg.ListOffsetsRequestTopic{asked}})
	if err != nil {
		return nil, err
	}

	offsets := make([]int64, t.partitions)
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			return nil, fmt.Errorf("partition %d: %w", p.Partition, kerr.ErrorForCode(p.ErrorCode))
		}
		offsets[p.Partition] = p.Offset
	}
	return offsets, nil
}

func (s *scene) awaitOffset(t topic, timestamp, want int64) {
	s.t.Helper()
	s.await(fmt.Sprintf("offset %d of %s", want, t.name), patience, func() error {
		offsets, err := s.listOffsets(t, timestamp)
		if err == nil && offsets[0] != want {
			return fmt.Errorf("it is %d", offsets[0])
		}
		return err
	})
}

// fetch is a consumer's Fetch with read_committed, which the broker serves as a follower too.
func (s *scene) fetch(t topic, from int64) (*kmsg.FetchResponse, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = from, 1<<20
	req := fetchRequest(12, asConsumer, t, p)
	req.IsolationLevel = 1
	return s.try[*kmsg.FetchResponse](req)
}

func fetchRequest(version int16, replica int32, t topic, partitions ...kmsg.FetchRequestTopicPartition) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes = version, replica, 1<<20
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, Partitions: partitions}}
	return req
}

// read returns the offsets of the records that a consumer gets, and checks their values.
func (s *scene) read(t topic, from int64) (offsets []int64, err error) {
	for {
		resp, err := s.fetch(t, from)
		if err != nil {
			return nil, err
		}
		options := kgo.ProcessFetchPartitionOpts{Offset: from, IsolationLevel: kgo.ReadCommitted()}
		fetched, next := kgo.ProcessFetchPartition(options, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if fetched.Err != nil || next == from {
			return offsets, fetched.Err
		}

		for _, r := range fetched.Records {
			if string(r.Value) != fmt.Sprint(r.Offset) {
				return nil, fmt.Errorf("offset %d has the value %q", r.Offset, r.Value)
			}
			offsets = append(offsets, r.Offset)
		}
		from = next
	}
}

// awaitRecords returns when a consumer gets exactly the records at these offsets.
func (s *scene) awaitRecords(t topic, want ...int64) {
	s.t.Helper()
	s.await("the records of "+t.name, patience, func() error {
		starts, err := s.listOffsets(t, earliest)
		if err != nil {
			return err
		}
		got, err := s.read(t, starts[0])
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("a consumer gets %v, want %v", got, want)
		}
		return err
	})
}

// awaitAlone returns when the broker leads all partitions of a topic, and serves these records of the first.
func (s *scene) awaitAlone(t topic, want ...int64) {
	s.t.Helper()
	s.await("the broker to lead "+t.name, aloneWithin, func() error {
		_, err := s.listOffsetsAs(asConsumer, t, latest)
		return err
	})
	s.awaitRecords(t, want...)
}
