package kafkawire

import (
	"encoding/binary"
	"fmt"
)

// FetchResponse has the fields of a Fetch response before its partitions.
type FetchResponse struct {
	ErrorCode int16
	SessionID int32
	// Tagged is set if there are tagged fields anywhere. In version 12 they include the
	// current leader and the diverging epoch, which contain the broker's own node id and
	// epochs. To remove them, decode the response with kmsg.
	Tagged bool
}

// FetchResponsePartition is one partition of a Fetch response. Topic and Records alias the
// body. Records is nil if the field is null, and may end with an incomplete batch. The Set
// methods change the body in place.
type FetchResponsePartition struct {
	Topic     []byte
	Partition int32
	Records   []byte

	// id is the topic id that a FetchStream has put in place of the name, or nil.
	id []byte
	// head has the partition's fixed-width fields, from the index to the log start offset.
	head []byte
	// preferred is the preferred read replica, nil before version 11.
	preferred []byte
	// size is that of the whole partition in the response.
	size int
	// coming is positive if the partition has records that a FetchStream has not read yet.
	coming int
}

// Offsets of fields from a response partition's start.
const (
	respErrorCode      = 4
	respHighWatermark  = 6
	respStableOffset   = 14
	respLogStartOffset = 22
)

// ErrorCode is the partition's Kafka error.
func (p *FetchResponsePartition) ErrorCode() int16 {
	return int16(binary.BigEndian.Uint16(p.head[respErrorCode:]))
}

// Ends returns the partition's last stable offset and its high watermark.
func (p *FetchResponsePartition) Ends() (stable, end int64) {
	return int64(binary.BigEndian.Uint64(p.head[respStableOffset:])), int64(binary.BigEndian.Uint64(p.head[respHighWatermark:]))
}

// SetErrorCode replaces the partition's error. Kafka sends no records with an
// error, and clients ignore them.
func (p *FetchResponsePartition) SetErrorCode(code int16) {
	binary.BigEndian.PutUint16(p.head[respErrorCode:], uint16(code))
}

// RaiseLogStart raises the log start offset and the last stable offset to at least start. It skips a field that the version lacks
// or that the broker left at -1.
func (p *FetchResponsePartition) RaiseLogStart(start int64) {
	for _, at := range [...]int{respStableOffset, respLogStartOffset} {
		if field := p.head[at:]; len(field) > 0 && binary.BigEndian.Uint64(field) < uint64(start) {
			binary.BigEndian.PutUint64(field, uint64(start))
		}
	}
}

// PreferredReadReplica is the node a consumer should read from (KIP-392), -1
// if none is named.
func (p *FetchResponsePartition) PreferredReadReplica() int32 {
	if p.preferred == nil {
		return -1
	}
	return int32(binary.BigEndian.Uint32(p.preferred))
}

// SetPreferredReadReplica replaces the preferred read replica, if the version has one.
func (p *FetchResponsePartition) SetPreferredReadReplica(node int32) {
	if p.preferred != nil {
		binary.BigEndian.PutUint32(p.preferred, uint32(node))
	}
}

// WalkFetchResponse calls visit for each partition in the body of a Fetch response
// (versions 4 to 12), in order and without copying. Before that it calls ShowBatches for
// the partition's records. visit may change fixed-width fields through the partition, which
// is valid only during the call.
//
// It returns ErrUnsupportedVersion or ErrMalformed. After an error the body may be partly
// changed and must not be sent.
func WalkFetchResponse(version int16, body []byte, visit func(*FetchResponsePartition)) (FetchResponse, error) {
	if version < fetchMin || version > LastFetchByName {
		return FetchResponse{}, fmt.Errorf("walk fetch response: %w: %d", ErrUnsupportedVersion, version)
	}
	w := newFetchWalk(version, body)
	resp, err := w.response(func(p *FetchResponsePartition) {
		ShowBatches(p.Records)
		visit(p)
	})
	if err != nil {
		return resp, fmt.Errorf("walk fetch response: %w", err)
	}
	return resp, nil
}

// ShowBatches prepares stored batches for consumers, in place: it restores LogAppendTime and sets the leader epoch to 0.
func ShowBatches(records []byte) {
	ShowAppendTime(records)
	SetEpochs(records, 0)
}

func (w *fetchWalk) response(visit func(*FetchResponsePartition)) (FetchResponse, error) {
	resp := w.responseHead()
	var p FetchResponsePartition // reused, so that a partition costs no allocation
	for range w.array(w.flexible, minFetchRespTopic) {
		topic := w.topic()
		for range w.array(w.flexible, minFetchRespPart) {
			p = w.responsePartition(topic)
			if w.err != nil {
				return resp, w.err
			}
			visit(&p)
		}
		w.skipTags()
	}
	w.skipTags()
	resp.Tagged = w.tagged
	return resp, w.end()
}

// responseHead reads the fields before the topics.
func (w *fetchWalk) responseHead() (resp FetchResponse) {
	w.int32() // throttle time
	if w.version >= 7 {
		resp.ErrorCode = w.int16()
		resp.SessionID = w.int32()
	}
	return resp
}

// partitionHead reads the fixed-width fields of a response's partition.
func (w *fetchWalk) partitionHead() []byte {
	if w.version >= 5 {
		return w.span(respLogStartOffset + 8)
	}
	return w.span(respLogStartOffset)
}

func (w *fetchWalk) responsePartition(topic []byte) FetchResponsePartition {
	from := w.pos
	p := FetchResponsePartition{Topic: topic, head: w.partitionHead()}
	if p.head != nil {
		p.Partition = int32(binary.BigEndian.Uint32(p.head))
	}
	for range w.arrayLen(w.flexible, minAbortedTxn) { // null is −1: no iteration
		w.span(minAbortedTxn)
		w.skipTags()
		if w.err != nil {
			return p
		}
	}
	if w.version >= 11 {
		p.preferred = w.span(4)
	}
	p.Records = w.nullableBytes(w.flexible)
	w.skipTags()
	p.size = w.pos - from
	return p
}
