package shareapi

import (
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

type ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// Acknowledge serves ShareAcknowledge 1 and 2. Deviation from Kafka: records that are acknowledged or archived already
// are INVALID_RECORD_STATE also below the start offset, so no record has two confirmed acknowledgements.
func (a *API) Acknowledge(r *client.Request, req *kmsg.ShareAcknowledgeRequest) (kmsg.Response, error) {
	c := a.connectionOf(r)
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	m, refused, err := admit(r, req.GroupID, req.MemberID)
	var s *session
	switch {
	case err != nil:
		return nil, err
	case refused != nil:
	case req.ShareSessionEpoch == epochOpens:
		refused = proxy.ReadError(kerr.InvalidShareSessionEpoch.Code, nil)
	default:
		s, refused = a.sessionOf(r, c, m, req.ShareSessionEpoch)
	}
	resp.ErrorCode, resp.ErrorMessage = refused.Wire()
	if refused != nil {
		return resp, nil
	}
	var ps parts
	for _, t := range req.Topics {
		for _, asked := range t.Partitions {
			p := ps.of(place{t.TopicID, asked.Partition})
			p.acks = append(p.acks, asked.AcknowledgementBatches...)
		}
	}
	ps.authorize(r)
	s.acknowledge(ps.all, req.IsRenewAck, req.ShareSessionEpoch)
	resp.AcquisitionLockTimeoutMillis = int32(s.LockDuration().Milliseconds())
	for _, of := range byTopic(ps.all) {
		t := kmsg.ShareAcknowledgeResponseTopic{TopicID: of[0].topicID}
		for _, p := range of {
			one := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: p.partition, ErrorCode: p.code}
			one.CurrentLeader.LeaderID = -1
			one.CurrentLeader.LeaderEpoch = -1
			if p.acked != nil {
				one.ErrorCode = <-p.acked
			}
			t.Partitions = append(t.Partitions, one)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp, nil
}

// acknowledge proposes all partitions' acknowledgements. A session's final request also releases its remaining locks.
func (s *session) acknowledge(parts []*part, renews bool, epoch int32) {
	refuse := func(code int16) <-chan int16 {
		result := make(chan int16, 1)
		result <- code
		return result
	}
	for _, p := range parts {
		switch acks, valid := readAcks(p.acks, renews); {
		case len(p.acks) == 0:
		case !valid:
			p.acked = refuse(kerr.InvalidRequest.Code)
		case p.code != 0:
			p.acked = refuse(p.code)
		default:
			p.acked = s.Acknowledge(p.at(), acks)
		}
	}
	if epoch == epochCloses {
		s.Close()
	}
}

// readAcks reports false unless the batches are in order, and have one type for all offsets or one for each.
func readAcks(batches []ackBatch, renews bool) (acks []proxy.Acknowledgement, valid bool) {
	next := int64(0)
	for _, b := range batches {
		types := int64(len(b.AcknowledgeTypes))
		inOrder := b.FirstOffset >= next && b.LastOffset >= b.FirstOffset && b.LastOffset != math.MaxInt64
		typesFit := types == 1 || types == b.LastOffset-b.FirstOffset+1
		if !inOrder || !typesFit {
			return nil, false
		}
		next = b.FirstOffset
		each := (b.LastOffset - b.FirstOffset + 1) / types
		for _, kind := range b.AcknowledgeTypes {
			n := len(acks)
			kind := proxy.AckType(kind)
			switch {
			case kind < proxy.AckGap || kind > proxy.AckRenew || kind == proxy.AckRenew && !renews:
				return nil, false
			case n > 0 && acks[n-1].End == next && acks[n-1].Type == kind:
				acks[n-1].End += each
			default:
				acks = append(acks, proxy.Acknowledgement{First: next, End: next + each, Type: kind})
			}
			next += each
		}
	}
	return acks, true
}
