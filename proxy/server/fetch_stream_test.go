package server

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

// Several partitions are passed on while they come, too. An offset that the broker lacks is not called out
// of range before that is judged, which the client's next request gets.
func TestPartitionsArePassedOnWhileTheyCome(t *testing.T) {
	f, b := newHandFixture(t)
	c := f.dial()
	req := fetchOf(longPoll, fetchPart{name: "orders"}, fetchPart{name: "orders", partition: 1})
	req.SetVersion(12)
	answer := func(up net.Conn) []byte {
		corr := b.asked(up)
		_, resp := fetchAnswer(12, corr, 1<<20)
		lacking := kmsg.NewFetchResponseTopicPartition()
		lacking.Partition, lacking.ErrorCode = 1, kerr.OffsetOutOfRange.Code
		resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, lacking)
		f.awaitWriter()
		return kafkawire.AppendResponse(nil, int16(kmsg.Fetch), 12, int32(corr), resp)
	}
	c.send(req)
	up := b.next()
	frame := answer(up)
	got, half := make([]byte, len(frame)), len(frame)/2
	for _, part := range [][2]int{{0, half}, {half, len(frame)}} {
		_, err := up.Write(frame[part[0]:part[1]])
		if _, err2 := io.ReadFull(c.nc, got[part[0]:part[1]]); err != nil || err2 != nil {
			t.Fatal(err, err2)
		}
	}
	resp := kmsg.FetchResponse{Version: 12}
	if err := resp.ReadFrom(got[9:]); err != nil || resp.Topics[0].Partitions[1].ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Fatalf("%+v, %v", resp.Topics[0].Partitions[1], err)
	}

	c.send(req)
	if _, err := up.Write(answer(up)); err != nil {
		t.Fatal(err)
	}
	if question, err := wiretest.ReadResponseFrame(up, 1<<20); err != nil || binary.BigEndian.Uint16(question) != uint16(kmsg.ListOffsets) {
		t.Errorf("the broker is not asked for its log start: %x, %v", question, err)
	}
}
