package kafkawire

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// Wire-level support for fetch sessions (KIP-227), which exist from version 7.

const (
	fetchSessionMin       = 7
	fetchWithoutReplicaID = 15
	respSessionID         = 6 // its offset in a response's body, after the throttle time and the error

	// Omitting partitions from a response moves the records after them. That is done only if it saves 1/leastSaving of the
	// response, so responses to a consumer with a backlog are not copied.
	leastSaving = 64
)

// FetchSessionOf returns the session's id and epoch in the body of a Fetch request. They are 0
// and −1 if the version has none, or if PatchFetchRequest refuses the request's start.
func FetchSessionOf(version int16, body []byte) (id, epoch int32) {
	r := reader{buf: body}
	replica := int32(-1)
	if version < fetchWithoutReplicaID {
		replica = r.int32()
	}
	r.span(13) // max wait, min bytes, max bytes, isolation level
	id = r.int32()
	epoch = r.int32()
	if version < fetchSessionMin || replica != -1 || r.err != nil {
		return 0, sessionlessEpoch
	}
	return id, epoch
}

// FetchOutcome summarizes one partition of a Fetch response. Topic is the name or the id that the client gets, and aliases the
// response.
type FetchOutcome struct {
	Topic                                           []byte
	Partition                                       int32
	ErrorCode                                       int16
	HighWatermark, LastStableOffset, LogStartOffset int64
	PreferredReadReplica                            int32
	HasRecords                                      bool
}

// Outcome summarizes the partition. It requires version 5 or later, which has the log start offset.
func (p *FetchResponsePartition) Outcome() FetchOutcome {
	r := reader{buf: p.head}
	topic := p.Topic
	if p.id != nil {
		topic = p.id
	}
	return FetchOutcome{Topic: topic, Partition: r.int32(), ErrorCode: r.int16(),
		HighWatermark: r.int64(), LastStableOffset: r.int64(), LogStartOffset: r.int64(),
		PreferredReadReplica: p.PreferredReadReplica(), HasRecords: len(p.Records) > 0 || p.coming > 0}
}

// FetchResponseInSession writes a session id into the body of a Fetch response (versions 7 to 18), and calls needed once for each
// partition, in order. It removes unneeded partitions and emptied topics in place, and returns the shortened body. If that would
// save little, all partitions stay.
//
// It returns ErrUnsupportedVersion or ErrMalformed, and has then changed nothing.
func FetchResponseInSession(version int16, body []byte, id int32, needed func(FetchOutcome) bool) ([]byte, error) {
	if version < fetchSessionMin || version > fetchMax {
		return nil, fmt.Errorf("put fetch response into session: %w: %d", ErrUnsupportedVersion, version)
	}
	var keep []bool
	saving := 0
	w := newFetchWalk(version, body)
	_, err := w.response(func(p *FetchResponsePartition) {
		keep = append(keep, needed(p.Outcome()))
		if !keep[len(keep)-1] {
			saving += p.size
		}
	})
	if err != nil {
		return nil, fmt.Errorf("put fetch response into session: %w", err)
	}
	binary.BigEndian.PutUint32(body[respSessionID:], uint32(id))
	if saving == 0 || saving < len(body)/leastSaving {
		return body, nil
	}
	w = newFetchWalk(version, body)
	return w.keepOnly(keep), nil
}

// keepOnly compacts a well-formed response in place to the partitions for which keep is true. No field grows, so no byte is
// overwritten before it is read.
func (w *fetchWalk) keepOnly(keep []bool) []byte {
	w.responseHead()
	countAt := w.pos
	topics := w.length(w.flexible)
	kept := 0
	countEnd := w.pos
	out := w.buf[:countEnd]
	for range topics {
		from := w.pos
		w.topic()
		name := w.buf[from:w.pos]
		own := keep[:w.length(w.flexible)]
		keep = keep[len(own):]
		n := 0
		for _, stays := range own {
			if stays {
				n++
			}
		}
		if n > 0 {
			out = w.appendLength(append(out, name...), n)
			kept++
		}
		for _, stays := range own {
			from = w.pos
			w.responsePartition(nil)
			if stays {
				out = append(out, w.buf[from:w.pos]...)
			}
		}
		from = w.pos
		w.skipTags()
		if n > 0 {
			out = append(out, w.buf[from:w.pos]...)
		}
	}
	out = append(out, w.buf[w.pos:]...)
	var count [binary.MaxVarintLen32]byte
	return slices.Replace(out, countAt, countEnd, w.appendLength(count[:0], kept)...)
}

func (w *fetchWalk) appendLength(dst []byte, n int) []byte {
	if w.flexible {
		return binary.AppendUvarint(dst, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}
