package fetchsession

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Exchange is one request of a session. Pass the response through one of its methods just before sending it. A nil Exchange
// leaves responses unchanged.
type Exchange struct {
	cache   *Cache
	session *session
	full    bool // the request opened the session
}

// Respond gives a response the session's id, and removes the unchanged partitions.
func (x *Exchange) Respond(resp *kmsg.FetchResponse) {
	if x == nil {
		return
	}
	defer x.cache.markIdle(x.session)
	resp.SessionID = x.session.id
	for i := range resp.Topics {
		t := &resp.Topics[i]
		name := []byte(x.session.topicKey(t.Topic, t.TopicID))
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.FetchResponseTopicPartition) bool {
			return !x.mustSend(kafkawire.FetchOutcome{Topic: name, Partition: p.Partition, ErrorCode: p.ErrorCode,
				HighWatermark: p.HighWatermark, LastStableOffset: p.LastStableOffset, LogStartOffset: p.LogStartOffset,
				PreferredReadReplica: p.PreferredReadReplica, HasRecords: len(p.RecordBatches) > 0})
		})
	}
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.FetchResponseTopic) bool { return len(t.Partitions) == 0 })
}

// RespondFrame is Respond for an encoded response without its length, which it shortens in place. After an error the connection
// must be closed: the session may have recorded offsets that the client never got.
func (x *Exchange) RespondFrame(version int16, frame []byte) ([]byte, error) {
	if x == nil {
		return frame, nil
	}
	defer x.cache.markIdle(x.session)
	_, body, err := kafkawire.ParseResponseHeader(int16(kmsg.Fetch), version, frame)
	if err != nil {
		return nil, err
	}
	short, err := kafkawire.FetchResponseInSession(version, body, x.session.id, x.mustSend)
	if err != nil {
		return nil, err
	}
	return frame[:len(frame)-len(body)+len(short)], nil
}

// RespondStream is Respond for a streamed response: pass writes it with the stream that it is given. All partitions
// stay.
func (x *Exchange) RespondStream(s kafkawire.FetchStream, pass func(kafkawire.FetchStream) error) error {
	if x == nil {
		return pass(s)
	}
	defer x.cache.markIdle(x.session)
	visit := s.Visit
	s.SessionID = x.session.id
	s.Visit = func(p *kafkawire.FetchResponsePartition) int32 {
		epoch := visit(p)
		x.mustSend(p.Outcome())
		return epoch
	}
	return pass(s)
}

// mustSend reports whether a partition must be in the response, and notes what the client then knows. The rules are
// Kafka's, except that a change of the last stable offset counts too.
func (x *Exchange) mustSend(o kafkawire.FetchOutcome) bool {
	p := x.session.index[key{string(o.Topic), o.Partition}]
	if p == nil { // the broker responded with a partition that was not requested
		return x.full
	}
	now := marks{o.HighWatermark, o.LastStableOffset, o.LogStartOffset}
	newMarks := !p.known || p.sent != now
	news := newMarks || o.HasRecords || o.ErrorCode != 0 || o.PreferredReadReplica >= 0
	p.sent = now
	p.known = o.ErrorCode == 0
	p.served = o.HasRecords && !x.full
	return news || x.full
}
