package slips

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

const requestTimeoutMs = 2000

// ask sends one request to a machine's node or broker. It never retries, so no record is written twice.
func ask[R kmsg.Response](m *machine, port int, req kmsg.Request) (R, error) {
	resp := req.ResponseKind().(R)
	if m.conns[port] == nil {
		c, err := m.host.Dial(context.Background(), m.address(port))
		if err != nil {
			return resp, err
		}
		m.conns[port] = c
	}

	body, err := roundTrip(m.conns[port], req, requestTimeoutMs*time.Millisecond)
	if err != nil {
		m.hangUp(port)
		return resp, err
	}
	return resp, resp.ReadFrom(body)
}

func roundTrip(c net.Conn, req kmsg.Request, timeout time.Duration) ([]byte, error) {
	c.SetDeadline(time.Now().Add(timeout + tick))
	if _, err := c.Write(kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req)); err != nil {
		return nil, err
	}

	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(c, frame); err != nil {
		return nil, err
	}

	_, body, err := kafkawire.ParseResponseHeader(req.Key(), req.GetVersion(), frame)
	return body, err
}

func (m *machine) hangUp(port int) {
	if c := m.conns[port]; c != nil {
		c.Close()
		delete(m.conns, port)
	}
}

func (r *round) createTopics(all ...topic) {
	for _, t := range all {
		create := kmsg.CreateTopicsRequestTopic{Topic: t.name, NumPartitions: t.partitions, ReplicationFactor: -1}
		for name, value := range t.configs {
			create.Configs = append(create.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}

		resp, err := ask[*kmsg.CreateTopicsResponse](r.machines[0], kafkaPort,
			&kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: requestTimeoutMs, Topics: []kmsg.CreateTopicsRequestTopic{create}})
		r.must(err)
		r.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	}
}

// leader returns a running machine that some node names as the partition's leader, or nil.
func (r *round) leader(p partition) *machine {
	for _, m := range r.running() {
		resp, err := ask[*kmsg.MetadataResponse](m, kafkaPort, &kmsg.MetadataRequest{Version: 7, Topics: []kmsg.MetadataRequestTopic{{Topic: &p.topic}}})
		if err != nil || len(resp.Topics) == 0 {
			continue
		}
		for _, listed := range resp.Topics[0].Partitions {
			if listed.Partition == p.number && listed.Leader > 0 && r.machines[listed.Leader-1].node != nil {
				return r.machines[listed.Leader-1]
			}
		}
	}
	return nil
}

// write sends a new record through the cluster, and reports whether it was acknowledged.
func (r *round) write(p partition, size int) bool {
	m := r.leader(p)
	if m == nil {
		return false
	}

	rec := r.newRecord(p, size)
	if p == table {
		r.assignKey(rec)
	}
	if m.produce(kafkaPort, rec) != nil {
		return false
	}

	if p == table {
		rec.state.unsure = false
	}
	r.counts.Acknowledged++
	r.readers.acknowledged(m, p, placed{rec.number, rec.offset})
	return true
}

func (rec *record) request(timeout time.Duration) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Version: 7, Acks: -1, TimeoutMillis: int32(timeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{Topic: rec.partition.topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: rec.partition.number, Records: rec.batch()}}}}}
}

func (m *machine) produce(port int, rec *record) error {
	resp, err := ask[*kmsg.ProduceResponse](m, port, rec.request(requestTimeoutMs*time.Millisecond))
	if err != nil {
		return err
	}

	result := resp.Topics[0].Partitions[0]
	rec.acknowledged, rec.offset = result.ErrorCode == 0, result.BaseOffset
	return kerr.ErrorForCode(result.ErrorCode)
}

// consume reads a partition from an offset to its end.
func (m *machine) consume(port int, p partition, from int64, found offsets) error {
	const most = 8 << 20

	for {
		resp, err := ask[*kmsg.FetchResponse](m, port, &kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxBytes: most, SessionEpoch: -1,
			Topics: []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{{
				Partition: p.number, CurrentLeaderEpoch: -1, FetchOffset: from, LogStartOffset: -1, PartitionMaxBytes: most}}}}})
		if err != nil {
			return err
		}
		if len(resp.Topics) == 0 {
			return errors.New("the response has no topic")
		}

		result := resp.Topics[0].Partitions[0]
		next := m.r.find(result.RecordBatches, found)
		if next <= from || next >= result.HighWatermark {
			return kerr.ErrorForCode(result.ErrorCode)
		}
		from = next
	}
}

// deleteAllButNewest sends DeleteRecords.
func (r *round) deleteAllButNewest(p partition) {
	r.checkReads()
	m, served := r.leader(p), r.served(p)
	count := len(served) - 1
	if m == nil || count < 1 {
		return
	}

	below := served[count].offset
	r.tell("a client deletes %v below offset %d", p, below)
	for _, rec := range served[:count] {
		rec.released = true
	}

	_, err := ask[*kmsg.DeleteRecordsResponse](m, kafkaPort, &kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: requestTimeoutMs,
		Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: p.topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p.number, Offset: below}}}}})
	if err != nil {
		r.tell("the outcome is unknown: %v", err)
	}
}

// served returns the records that consumers can expect in a partition, oldest first.
func (r *round) served(p partition) (out []*record) {
	for _, rec := range r.records {
		if rec.partition == p && rec.mustBeServed() {
			out = append(out, rec)
		}
	}
	return out
}
