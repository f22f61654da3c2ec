package fetchsession

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Exchange is one request of a session. Its answer goes through one of the methods, last before
// the client gets it. A nil Exchange leaves answers as they are.
type Exchange struct {
	cache   *Cache
	session *session
	full    bool // the request opened the session
}

// Answer gives an answer the session's id, and removes the partitions without news.
func (x *Exchange) Answer(resp *kmsg.FetchResponse) {
	if x == nil {
		return
	}
	defer x.cache.answered(x.session)
	resp.SessionID = x.session.id
	for i := range resp.Topics {
		t := &resp.Topics[i]
		name := []byte(t.Topic)
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.FetchResponseTopicPartition) bool {
			return !x.tell(kafkawire.FetchOutcome{Topic: name, Partition: p.Partition, ErrorCode: p.ErrorCode,
				HighWatermark: p.HighWatermark, LastStableOffset: p.LastStableOffset, LogStartOffset: p.LogStartOffset,
				PreferredReadReplica: p.PreferredReadReplica, HasRecords: len(p.RecordBatches) > 0})
		})
	}
	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.FetchResponseTopic) bool { return len(t.Partitions) == 0 })
}

// AnswerFrame is Answer for an encoded one without its length, which it shortens in place. After an
// error the connection must be closed: the session may count on what was never sent.
func (x *Exchange) AnswerFrame(version int16, frame []byte) ([]byte, error) {
	if x == nil {
		return frame, nil
	}
	defer x.cache.answered(x.session)
	_, body, err := kafkawire.ParseResponseHeader(int16(kmsg.Fetch), version, frame)
	if err != nil {
		return nil, err
	}
	short, err := kafkawire.FetchResponseInSession(version, body, x.session.id, x.tell)
	if err != nil {
		return nil, err
	}
	return frame[:len(frame)-len(body)+len(short)], nil
}

// AnswerStream is Answer for one that is passed on while it comes: pass writes it with the stream that it
// is given. All partitions stay.
func (x *Exchange) AnswerStream(s kafkawire.FetchStream, pass func(kafkawire.FetchStream) error) error {
	if x == nil {
		return pass(s)
	}
	defer x.cache.answered(x.session)
	return pass(kafkawire.FetchStream{Version: s.Version, SessionID: x.session.id, Visit: func(p *kafkawire.FetchResponsePartition) int32 {
		epoch := s.Visit(p)
		x.tell(p.Outcome())
		return epoch
	}})
}

// tell reports whether the client must be told an outcome, and notes that it knows it then. The rules
// are Kafka's, but that the last stable offset counts too.
func (x *Exchange) tell(o kafkawire.FetchOutcome) bool {
	p := x.session.index[key{string(o.Topic), o.Partition}]
	if p == nil { // the broker answers what was not asked
		return x.full
	}
	now := marks{o.HighWatermark, o.LastStableOffset, o.LogStartOffset}
	news := !p.known || p.told != now || o.HasRecords || o.ErrorCode != 0 || o.PreferredReadReplica >= 0
	p.told, p.known = now, o.ErrorCode == 0
	p.served = o.HasRecords && !x.full
	return news || x.full
}
