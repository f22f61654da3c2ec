package raftwire

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"slices"
	"testing"

	"lockstep/internal/testkit/simnet"
)

// encode writes numbers big-endian, and strings as they are.
func encode(values ...any) (b []byte) {
	for _, v := range values {
		if s, ok := v.(string); ok {
			v = []byte(s)
		}
		var err error
		if b, err = binary.Append(b, binary.BigEndian, v); err != nil {
			panic(err)
		}
	}
	return b
}

// frame returns a prefix and a head, which begins with the header of a sender that has neither id nor address.
func frame(first byte, values ...any) []byte {
	head := encode(append([]any{byte(3), uint32(0), uint32(0)}, values...)...)
	return encode(first, uint32(len(head)), head)
}

// The simulator shows that the decoder reads what the nodes send. This test shows that it does so wherever writes end.
func TestMessagesAreFoundInAnyPieces(t *testing.T) {
	const callerHello, calleeHello = `{"node_id":1,"incarnation":"a","more":1}`, `{"node_id":2,"incarnation":"b"}`
	type numbers = []uint64
	requests := slices.Concat(
		encode("\xf1LKS\x02\x02", uint32(7), uint16(len(callerHello)), callerHello),
		frame(appendEntries, numbers{3, 0, 0, 0}, uint32(0)),
		frame(appendEntries, numbers{3, 8, 2, 8}, uint32(1), numbers{9, 3}, byte(0), uint64(0), uint32(4), uint32(2)), []byte("dataxx"),
		frame(installSnapshot, byte(1), numbers{3, 9, 3}, uint32(0), numbers{1, 5}), []byte("state"),
		frame(timeoutNow, numbers{3, 9}))
	responses := slices.Concat(
		encode("\xf1LKS\x02\x00", uint16(len(calleeHello)), calleeHello),
		frame(responseOK, numbers{3, 8}, true, false),
		encode(byte(responseProgress), uint32(0)),
		frame(responseOK, numbers{4, 8}, false, true),
		encode(byte(1), uint32(5), "error"),
		frame(responseOK))

	one, two := Server{1, "a"}, Server{2, "b"}
	want := []Message{
		{Kind: Heartbeat, Term: 3},
		{Kind: Entries, Term: 3, Previous: Position{8, 2}, Commit: 8, Entries: []Entry{{Position: Position{9, 3}, Checksum: crc32.ChecksumIEEE([]byte("data"))}}},
		{Kind: Snapshot, Term: 3, Previous: Position{9, 3}},
		{Kind: TimeoutNow},
		{Kind: Heartbeat, Response: true, Term: 3, Accepted: true},
		{Kind: Entries, Response: true, Term: 4},
		{Kind: Snapshot, Response: true},
		{Kind: TimeoutNow, Response: true},
	}
	for i := range want {
		want[i].Group, want[i].From = 7, one
		if want[i].Response {
			want[i].From, want[i].To = two, one
		}
	}

	for size := 1; size <= len(requests); size++ {
		var got []Message
		there, back := Relays(func(m *Message, _ *simnet.Packet) { got = append(got, *m) })
		passed := slices.Concat(pass(there, requests, size), pass(back, responses, size))
		if !reflect.DeepEqual(got, want) || !bytes.Equal(passed, slices.Concat(requests, responses)) {
			t.Fatalf("in pieces of %d bytes, %d bytes pass, with the messages\n%+v, want\n%+v", size, len(passed), got, want)
		}
	}
}

func pass(relay simnet.Relay, data []byte, size int) (passed []byte) {
	for piece := range slices.Chunk(data, size) {
		for _, p := range relay(bytes.Clone(piece)) {
			passed = append(passed, p.Data...)
		}
	}
	return passed
}
