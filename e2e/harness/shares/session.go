//go:build e2e

package shares

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// Session is a share session with one node. No client library is between, which could retry or hide a response.
type Session struct {
	g          *Group
	name       string
	conn       harness.KeptConn
	epoch      int32
	lock       time.Duration
	partitions map[partition]string // with the topic's name
	looked     time.Time            // for them
	held       map[partition][]check.Event
}

// Choice says what a member does with a record.
type Choice func(offset int64) check.Ack

// All does the same with every record.
func All(ack check.Ack) Choice { return func(int64) check.Ack { return ack } }

// Session begins one. After an error its owner closes it.
func (g *Group) Session(n *harness.Node) *Session {
	return &Session{g: g, name: fmt.Sprint("share-", n.ID, "-", g.sessions.Add(1)), conn: harness.KeptConn{Addr: n.KafkaAddr()},
		partitions: map[partition]string{}, held: map[partition][]check.Event{}}
}

// Close ends the connection, as a consumer's death does.
func (s *Session) Close() {
	s.conn.Close()
	for p := range s.held {
		s.letGo(p)
	}
}

// Holds reports whether the session has records.
func (s *Session) Holds() bool { return len(s.held) > 0 }

func (s *Session) letGo(p partition) {
	for _, row := range s.held[p] {
		s.g.log.Add(row)
	}
	delete(s.held, p)
}

func (s *Session) ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s.epoch++
	return s.conn.RoundTrip(ctx, req)
}

func (s *Session) choose(p partition, choice Choice) (all []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch) {
	for _, row := range s.held[p] {
		row.Delivery.Ack, row.Delivery.Outcome = choice(row.Offset), check.Info
		if len(all) == 0 || all[len(all)-1].LastOffset != row.Offset-1 {
			all = append(all, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{FirstOffset: row.Offset})
		}
		b := &all[len(all)-1]
		b.LastOffset, b.AcknowledgeTypes = row.Offset, append(b.AcknowledgeTypes, int8(row.Delivery.Ack))
	}
	return all
}

// noteAcknowledged notes the code of a partition's acknowledgements.
func (s *Session) noteAcknowledged(p partition, code int16, asked time.Duration) {
	now, renewed := s.g.log.Now(), false
	for _, row := range s.held[p] {
		switch d := row.Delivery; code {
		case 0:
			d.Outcome, d.Responded, d.Held, d.Expires, renewed = check.OK, now, asked, asked+s.lock, d.Ack == check.Renew
		case kerr.InvalidRecordState.Code:
			d.Outcome, d.Responded = check.Fail, now
		}
	}
	if !renewed {
		s.letGo(p)
	}
}

// Acknowledge covers all records that the session holds. It renews all of them or none.
func (s *Session) Acknowledge(ctx context.Context, choice Choice) error {
	req := &kmsg.ShareAcknowledgeRequest{Version: 2, GroupID: new(Name), MemberID: &s.name, ShareSessionEpoch: s.epoch, IsRenewAck: choice(0) == check.Renew}
	for p := range s.held {
		part := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.number}
		for _, b := range s.choose(p, choice) {
			part.AcknowledgementBatches = append(part.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
		}
		req.Topics = append(req.Topics, kmsg.ShareAcknowledgeRequestTopic{TopicID: p.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{part}})
	}
	asked := s.g.log.Now()
	response, err := s.ask(ctx, req)
	if err != nil {
		return err
	}
	resp := response.(*kmsg.ShareAcknowledgeResponse)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			s.noteAcknowledged(partition{t.TopicID, p.Partition}, p.ErrorCode, asked)
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// Fetch acknowledges what the session holds, and takes up to most records of the partitions that its node leads.
func (s *Session) Fetch(ctx context.Context, most int32, choice Choice) error {
	if time.Since(s.looked) > time.Second {
		led, err := s.g.ledAt(ctx, s.conn.Addr)
		if err != nil {
			return err
		}
		maps.Copy(s.partitions, led)
		s.looked = time.Now()
	}
	req := &kmsg.ShareFetchRequest{Version: 2, GroupID: new(Name), MemberID: &s.name, ShareSessionEpoch: s.epoch,
		MaxWaitMillis: 300, MinBytes: 1, MaxBytes: 4 << 20, MaxRecords: most, BatchSize: 100}
	for p := range s.partitions {
		req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{TopicID: p.topic,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: p.number, AcknowledgementBatches: s.choose(p, choice)}}})
	}
	asked := s.g.log.Now()
	response, err := s.ask(ctx, req)
	if err != nil {
		for p, topic := range s.partitions {
			s.g.log.Add(check.Event{Kind: check.NoResponse, By: s.name, Topic: topic, Partition: p.number, Delivery: &check.Delivery{Asked: asked}})
		}
		return err
	}
	resp := response.(*kmsg.ShareFetchResponse)
	s.lock = time.Duration(resp.AcquisitionLockTimeoutMillis) * time.Millisecond
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			s.noteAcknowledged(partition{t.TopicID, p.Partition}, p.AcknowledgeErrorCode, asked)
			s.take(partition{t.TopicID, p.Partition}, &p, asked)
		}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

var decompressor = kgo.DefaultDecompressor()

func (s *Session) take(p partition, got *kmsg.ShareFetchResponseTopicPartition, asked time.Duration) {
	read, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: got.Records}, decompressor, nil)
	now, sums := s.g.log.Now(), map[int64]uint32{}
	for _, r := range read.Records {
		if string(r.Key) != "lockstep.filler" {
			sums[r.Offset] = sumOf(r)
		}
	}
	for _, a := range got.AcquiredRecords {
		for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
			sum, found := sums[offset]
			s.held[p] = append(s.held[p], check.Event{Kind: check.Delivered, By: s.name, Topic: s.partitions[p], Partition: p.number, Offset: offset, Broken: !found,
				Delivery: &check.Delivery{Count: int(a.DeliveryCount), Sum: sum, Asked: asked, Got: now, Expires: asked + s.lock}})
		}
	}
}

func sumOf(r *kgo.Record) uint32 {
	return crc32.Update(crc32.Update(uint32(r.Timestamp.UnixMilli()), harness.Castagnoli, r.Key), harness.Castagnoli, r.Value)
}
