package server

import (
	"bytes"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/kafkawire"
	"lockstep/proxy/memory"
	"lockstep/proxy/upstream"
)

// A large response is streamed to the client as it arrives, through a buffer that stays in the CPU's cache.

const (
	streamBuffer = 128 << 10
	// streamPerPartition is the least bytes per partition to stream. Below it, omitting unchanged partitions saves more.
	streamPerPartition = 1 << 10
	// streamPerTopic is the least bytes per topic to stream, if ids replace names. Each replacement moves the rest of the buffer.
	streamPerTopic = 16 << 10
	// streamPause is how long streaming pauses after OFFSET_OUT_OF_RANGE: longer than any client's retry backoff.
	streamPause = 30 * time.Second
)

// mayStream reports whether the response's length will be known from the broker's. It is not if the node adds partitions,
// hides fillers, splits a merged batch to fit a small limit, or must encode the response in another way.
func (f *fetchState) mayStream() bool {
	if f.partial || f.compacted || f.small || !f.sameEncoding() {
		return false
	}
	return time.Now().UnixNano() >= f.r.c.clientState.fetches.noStreamUntil.Load()
}

// respondStream starts to stream a response of which only head has arrived, if it is the next one to be written.
func (f *fetchState) respondStream(head []byte, size int, rest *upstream.Stream) bool {
	r := f.r
	if r.c.awaited.Load() != r.slot || size < len(f.parts)*streamPerPartition || f.lostSince() {
		return false
	}
	_, body, err := kafkawire.ParseResponseHeader(r.Key, f.version, head)
	if err != nil || !kafkawire.MayStream(f.version, body) {
		return false
	}
	stream := kafkawire.FetchStream{Version: f.version, Visit: f.visitStreamed}
	if f.named.byName != nil {
		// A broker keeps the request's entries, unless it moves the partitions with errors to the end.
		if kafkawire.FetchTopicCount(body) != f.named.entries || size < f.named.entries*streamPerTopic {
			return false
		}
		stream.IDOf = f.named.takeEntry
	}
	header := bytes.Clone(head[:len(head)-len(body)]) // if the response is not streamed, it still needs the broker's correlation id
	pass := func(to io.Writer) error {
		buf := memory.TakeBuffer(streamBuffer)
		defer memory.PutBuffer(buf)
		return f.session.RespondStream(stream, func(s kafkawire.FetchStream) error {
			return s.Pass(to, io.MultiReader(bytes.NewReader(body), rest), size-len(header), buf)
		})
	}
	if err := kafkawire.SetCorrelationID(header, r.CorrelationID); err != nil {
		return false
	}
	return r.slot.finishStream(header, size+f.named.growth, rest, pass)
}

// visitStreamed corrects one partition of a streamed response, on the connection's writer goroutine. The partition's records have
// not arrived yet, so the stream sets their leader epoch.
func (f *fetchState) visitStreamed(p *kafkawire.FetchResponsePartition) (epoch int32) {
	asked := f.correct(p)
	if p.ErrorCode() == kerr.OffsetOutOfRange.Code {
		// Verifying the error (outOfRange) needs the broker connection, which is busy. Make the client retry, unstreamed.
		p.SetErrorCode(kerr.NotLeaderForPartition.Code)
		f.r.c.clientState.fetches.noStreamUntil.Store(time.Now().Add(streamPause).UnixNano())
	}
	if f.r.slot.code == 0 {
		f.r.slot.code = p.ErrorCode()
	}
	return asked.batchEpoch()
}
