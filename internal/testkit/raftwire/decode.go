package raftwire

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"
)

// The first byte of a frame. The length of its head follows, in four bytes.
const (
	appendEntries   = 1
	requestVote     = 2
	requestPreVote  = 3
	installSnapshot = 4
	timeoutNow      = 5

	responseOK       = 0
	responseProgress = 2

	prefixBytes = 5
)

// fields reads a head. It panics at a head that is too short, because no node may send one.
type fields []byte

func (f *fields) take(n int) []byte {
	b := (*f)[:n:len(*f)]
	*f = (*f)[n:]
	return b
}

func (f *fields) u8() byte           { return f.take(1)[0] }
func (f *fields) u32() int           { return int(binary.BigEndian.Uint32(f.take(4))) }
func (f *fields) u64() uint64        { return binary.BigEndian.Uint64(f.take(8)) }
func (f *fields) position() Position { return Position{Index: f.u64(), Term: f.u64()} }

// skipHeader skips the protocol version, and the sender's id and address.
func (f *fields) skipHeader() {
	f.u8()
	f.take(f.u32())
	f.take(f.u32())
}

// headOf returns the head of the frame at the start of data, and the offset of its end. That is 0 if the head is incomplete.
func headOf(data []byte) (head fields, end int) {
	if len(data) < prefixBytes {
		return nil, 0
	}
	end = prefixBytes + int(binary.BigEndian.Uint32(data[1:]))
	if len(data) < end {
		return nil, 0
	}
	return data[prefixBytes:end], end
}

// decodeRequest fills in m from the request at the start of data, and returns its size. That is 0 if it is incomplete.
func decodeRequest(data []byte, m *Message) (size int) {
	head, size := headOf(data)
	if size == 0 {
		return 0
	}

	head.skipHeader()
	switch data[0] {
	case appendEntries:
		return decodeEntries(head, data, size, m)
	case requestVote:
		m.Kind, m.Term, m.Previous = Vote, head.u64(), head.position()
	case requestPreVote:
		m.Kind, m.Term, m.Previous = PreVote, head.u64(), head.position()
	case installSnapshot:
		head.u8() // the snapshot's version
		m.Kind, m.Term, m.Previous = Snapshot, head.u64(), head.position()
		head.take(head.u32()) // the configuration
		head.u64()            // its index
		size += int(head.u64())
	case timeoutNow:
		m.Kind = TimeoutNow
	default:
		panic(fmt.Sprintf("node %d sends a Raft request of kind %d", m.From.Node, data[0]))
	}

	if len(data) < size {
		return 0
	}
	return size
}

// decodeEntries is decodeRequest for AppendEntries. The data of its entries begins at the offset size.
func decodeEntries(head fields, data []byte, size int, m *Message) int {
	m.Kind, m.Term, m.Previous, m.Commit = Entries, head.u64(), head.position(), head.u64()
	for range head.u32() {
		l := raft.Log{Index: head.u64(), Term: head.u64(), Type: raft.LogType(head.u8())}
		head.u64() // when it was appended
		dataBytes, extensionBytes := head.u32(), head.u32()
		if len(data) < size+dataBytes+extensionBytes {
			return 0
		}

		l.Data = data[size : size+dataBytes]
		size += dataBytes + extensionBytes
		m.Entries = append(m.Entries, EntryOf(&l))
		if l.Type == raft.LogConfiguration {
			m.Kind = Configuration
		}
	}

	if m.Last() == (Position{}) && m.Commit == 0 {
		m.Kind = Heartbeat
	}
	return size
}

// decodeResponse fills in m, which has the kind of its request.
func decodeResponse(status byte, head fields, m *Message) {
	if status != responseOK || m.Kind == TimeoutNow {
		return
	}

	head.skipHeader()
	m.Term = head.u64()
	if m.Kind == Heartbeat || m.Kind == Entries || m.Kind == Configuration {
		head.u64() // the follower's last index
	}
	m.Accepted = head.u8() == 1
}
