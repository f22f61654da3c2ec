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

// A large answer is passed on while it comes, through a buffer that stays in the CPU's cache.

const (
	streamBuffer = 128 << 10
	// streamPerPartition: a smaller answer may be mostly partitions without news, which a session saves.
	streamPerPartition = 1 << 10
	// wholeFor outlasts the pause after which any client asks again for a partition that failed.
	wholeFor = 30 * time.Second
)

// mayStream reports whether the answer will keep its length. Fillers, cuts and topic ids change it.
func (f *fetching) mayStream() bool {
	return !f.compacted && !f.small && f.ids == nil && time.Now().UnixNano() >= f.r.c.habits.fetches.wholeUntil.Load()
}

// answerStream takes an answer of which only head has come, if the client's writer waits for it.
func (f *fetching) answerStream(head []byte, size int, rest *upstream.Stream) bool {
	r := f.r
	if r.c.awaited.Load() != r.slot || size < len(f.parts)*streamPerPartition || f.lostSince() {
		return false
	}
	_, body, err := kafkawire.ParseResponseHeader(r.Key, r.Version, head)
	if err != nil || !kafkawire.MayStream(r.Version, body) {
		return false
	}
	header := bytes.Clone(head[:len(head)-len(body)]) // if the answer is not taken, it is matched by its own id
	pass := func(to io.Writer) error {
		buf := memory.TakeBuffer(streamBuffer)
		defer memory.PutBuffer(buf)
		return f.session.AnswerStream(kafkawire.FetchStream{Version: r.Version, Visit: f.visitStreamed}, func(s kafkawire.FetchStream) error {
			return s.Pass(to, io.MultiReader(bytes.NewReader(body), rest), size-len(header), buf)
		})
	}
	return kafkawire.SetCorrelationID(header, r.CorrelationID) == nil && r.slot.finishStream(header, size, rest, pass)
}

// visitStreamed is called by the client's writer.
func (f *fetching) visitStreamed(p *kafkawire.FetchResponsePartition) (epoch int32) {
	var asked *fetchPart
	if f.deleted || f.adopted {
		if asked = f.find(string(p.Topic), p.Partition); asked != nil {
			p.RaiseLogStart(asked.start)
		}
	}
	code := brokerCode(p.ErrorCode())
	if code == kerr.OffsetOutOfRange.Code {
		// To judge that takes the broker's connection (outOfRange). The client asks again.
		code = kerr.NotLeaderForPartition.Code
		f.r.c.habits.fetches.wholeUntil.Store(time.Now().Add(wholeFor).UnixNano())
	}
	if p.SetErrorCode(code); f.r.slot.code == 0 {
		f.r.slot.code = code
	}
	return f.batchEpoch(asked)
}
