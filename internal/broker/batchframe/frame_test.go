package batchframe

import (
	"io"
	"slices"
	"testing"

	"lockstep/kafkawire"
)

func TestFrameKeepsNoRecordsAndNoLargeBuffer(t *testing.T) {
	var f Frame
	send := func(count, size int) {
		b := f.Begin()
		for range count {
			b = f.AppendBatch(b, new([kafkawire.BatchHeaderLen]byte), make([]byte, size))
		}
		f.End(b)
		if err := f.Send(io.Discard); err != nil {
			t.Fatal(err)
		}
	}

	send(2, keptBuffer)
	hasBody := slices.ContainsFunc(f.bodies[:cap(f.bodies)], func(b frameBody) bool { return b.bytes != nil })
	hasPiece := slices.ContainsFunc(f.pieces[:cap(f.pieces)], func(b []byte) bool { return b != nil })
	if hasBody || hasPiece || f.own == nil {
		t.Errorf("the frame keeps a body: %t, a piece: %t, and its small buffer: %t", hasBody, hasPiece, f.own != nil)
	}
	send(2*keptBuffer/inlineBody, inlineBody)
	if f.own != nil {
		t.Errorf("the frame keeps a buffer of %d bytes", cap(f.own))
	}
}
