package transport

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// Layout of Raft's messages on a stream, numbers big-endian:
//
//	request  kind 1 | length 4 | head | body
//	response status 1 | length 4 | head, or the text of an error
//
// The head of AppendEntries has the lengths of its entries. Their data follows as the body, so
// no message needs a copy of it. The head of InstallSnapshot has the size of the snapshot,
// which is the body. The version of this layout is the protocol version of the handshake. The
// deprecated fields Leader, Candidate and Peers are not sent: the header's address replaces
// them.
const (
	raftAppendEntries   = 1
	raftRequestVote     = 2
	raftRequestPreVote  = 3
	raftInstallSnapshot = 4
	raftTimeoutNow      = 5

	raftResponseOK       = 0
	raftResponseError    = 1
	raftResponseProgress = 2 // without a head; the response is still to come

	raftPrefix     = 5
	maxRaftHead    = 4 << 20  // enough for 10,000 servers or 100,000 entries
	maxRaftEntry   = 64 << 20 // far above raft.max_entry_bytes
	raftEntryFixed = 8 + 8 + 1 + 8 + 4 + 4
	raftReadAtOnce = 2 << 20 // an entry with a batch of 1 MiB is read without a copy
)

// raftEncoder encodes the prefix and head of a message.
type raftEncoder []byte

func (e *raftEncoder) u8(v byte)    { *e = append(*e, v) }
func (e *raftEncoder) u32(v uint32) { *e = binary.BigEndian.AppendUint32(*e, v) }
func (e *raftEncoder) u64(v uint64) { *e = binary.BigEndian.AppendUint64(*e, v) }

func (e *raftEncoder) bool(v bool) {
	if v {
		e.u8(1)
	} else {
		e.u8(0)
	}
}

func (e *raftEncoder) bytes(b []byte) {
	e.u32(uint32(len(b)))
	*e = append(*e, b...)
}

func (e *raftEncoder) header(r raft.RPCHeader) {
	e.u8(byte(r.ProtocolVersion))
	e.bytes(r.ID)
	e.bytes(r.Addr)
}

func (e *raftEncoder) begin(kind byte) { *e = append((*e)[:0], kind, 0, 0, 0, 0) }

func (e *raftEncoder) end() error {
	n := len(*e) - raftPrefix
	if n > maxRaftHead {
		return fmt.Errorf("%w: a head of %d bytes", errProtocol, n)
	}
	binary.BigEndian.PutUint32((*e)[1:], uint32(n))
	return nil
}

// request encodes a request. It fails if the peer would not accept its size.
func (e *raftEncoder) request(args any) error {
	switch a := args.(type) {
	case *raft.AppendEntriesRequest:
		e.begin(raftAppendEntries)
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.u64(a.PrevLogEntry)
		e.u64(a.PrevLogTerm)
		e.u64(a.LeaderCommitIndex)
		e.u32(uint32(len(a.Entries)))
		for _, l := range a.Entries {
			if len(l.Data) > maxRaftEntry || len(l.Extensions) > maxRaftEntry {
				return fmt.Errorf("%w: entry %d has %d bytes", errProtocol, l.Index, len(l.Data)+len(l.Extensions))
			}
			e.u64(l.Index)
			e.u64(l.Term)
			e.u8(byte(l.Type))
			e.u64(uint64(nanos(l.AppendedAt)))
			e.u32(uint32(len(l.Data)))
			e.u32(uint32(len(l.Extensions)))
		}
	case *raft.RequestVoteRequest:
		e.begin(raftRequestVote)
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.u64(a.LastLogIndex)
		e.u64(a.LastLogTerm)
		e.bool(a.LeadershipTransfer)
	case *raft.RequestPreVoteRequest:
		e.begin(raftRequestPreVote)
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.u64(a.LastLogIndex)
		e.u64(a.LastLogTerm)
	case *raft.InstallSnapshotRequest:
		e.begin(raftInstallSnapshot)
		e.header(a.RPCHeader)
		e.u8(byte(a.SnapshotVersion))
		e.u64(a.Term)
		e.u64(a.LastLogIndex)
		e.u64(a.LastLogTerm)
		e.bytes(a.Configuration)
		e.u64(a.ConfigurationIndex)
		e.u64(uint64(a.Size))
	case *TimeoutNowRequest:
		e.begin(raftTimeoutNow)
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.u64(a.LastIndex)
	default:
		return fmt.Errorf("%w: no raft request: %T", errProtocol, args)
	}
	return e.end()
}

// nanos encodes a time; 0 is the zero time.
func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// response encodes a response, or the error failed in its place.
func (e *raftEncoder) response(resp any, failed error) error {
	if failed != nil {
		e.begin(raftResponseError)
		text := failed.Error()
		*e = append(*e, text[:min(len(text), 1<<10)]...)
		return e.end()
	}
	e.begin(raftResponseOK)
	switch a := resp.(type) {
	case *raft.AppendEntriesResponse:
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.u64(a.LastLog)
		e.bool(a.Success)
		e.bool(a.NoRetryBackoff)
	case *raft.RequestVoteResponse:
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.bool(a.Granted)
	case *raft.RequestPreVoteResponse:
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.bool(a.Granted)
	case *raft.InstallSnapshotResponse:
		e.header(a.RPCHeader)
		e.u64(a.Term)
		e.bool(a.Success)
	case *raft.TimeoutNowResponse:
		e.header(a.RPCHeader)
	default:
		return fmt.Errorf("%w: no raft response: %T", errProtocol, resp)
	}
	return e.end()
}

// raftDecoder decodes a head. After an error it returns zero values.
type raftDecoder struct {
	b   []byte
	err error
}

func (d *raftDecoder) take(n int) []byte {
	if d.err == nil && (n < 0 || n > len(d.b)) {
		d.err = fmt.Errorf("%w: raft message ends early", errProtocol)
	}
	if d.err != nil {
		return nil
	}
	b := d.b[:n:n]
	d.b = d.b[n:]
	return b
}

func (d *raftDecoder) u8() byte {
	if b := d.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *raftDecoder) u32() uint32 {
	if b := d.take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (d *raftDecoder) u64() uint64 {
	if b := d.take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (d *raftDecoder) bool() bool {
	v := d.u8()
	if v > 1 && d.err == nil {
		d.err = fmt.Errorf("%w: %d is not a boolean", errProtocol, v)
	}
	return v == 1
}

// bytes returns a part of the head without copying it, nil if it is empty.
func (d *raftDecoder) bytes() []byte {
	if b := d.take(int(d.u32())); len(b) > 0 {
		return b
	}
	return nil
}

func (d *raftDecoder) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(d.u8()), ID: d.bytes(), Addr: d.bytes()}
}

func (d *raftDecoder) end() error {
	if d.err == nil && len(d.b) > 0 {
		d.err = fmt.Errorf("%w: %d bytes after a raft message", errProtocol, len(d.b))
	}
	return d.err
}

// readRaftHead reads the kind or status, and the head.
func readRaftHead(r *bufio.Reader) (kind byte, head []byte, err error) {
	var prefix [raftPrefix]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(prefix[1:])
	if n > maxRaftHead {
		return 0, nil, fmt.Errorf("%w: a raft message with a head of %d bytes", errProtocol, n)
	}
	head, err = readRaftBytes(r, int(n))
	return prefix[0], head, err
}

// readRaftBytes reads n bytes. It allocates memory as they arrive, so a large length alone
// costs little.
func readRaftBytes(r io.Reader, n int) ([]byte, error) {
	b := make([]byte, min(n, raftReadAtOnce))
	for at := 0; ; {
		if _, err := io.ReadFull(r, b[at:]); err != nil {
			return nil, noEOF(err)
		}
		if at = len(b); at == n {
			return b, nil
		}
		grown := make([]byte, min(n, 2*at))
		copy(grown, b)
		b = grown
	}
}

// readRaftRequest reads a request with its entries, but not a snapshot's body.
func readRaftRequest(r *bufio.Reader) (any, error) {
	kind, head, err := readRaftHead(r)
	if err != nil {
		return nil, err
	}
	f := &raftDecoder{b: head}
	var req any
	switch kind {
	case raftAppendEntries:
		a, sizes := f.appendEntries()
		if err := f.end(); err != nil {
			return nil, err
		}
		return a, readRaftEntries(r, a.Entries, sizes)
	case raftRequestVote:
		req = &raft.RequestVoteRequest{RPCHeader: f.header(), Term: f.u64(),
			LastLogIndex: f.u64(), LastLogTerm: f.u64(), LeadershipTransfer: f.bool()}
	case raftRequestPreVote:
		req = &raft.RequestPreVoteRequest{RPCHeader: f.header(), Term: f.u64(), LastLogIndex: f.u64(), LastLogTerm: f.u64()}
	case raftInstallSnapshot:
		a := &raft.InstallSnapshotRequest{RPCHeader: f.header(), SnapshotVersion: raft.SnapshotVersion(f.u8()), Term: f.u64(),
			LastLogIndex: f.u64(), LastLogTerm: f.u64(), Configuration: f.bytes(), ConfigurationIndex: f.u64(), Size: int64(f.u64())}
		if a.Size < 0 && f.err == nil {
			f.err = fmt.Errorf("%w: a snapshot of %d bytes", errProtocol, a.Size)
		}
		req = a
	case raftTimeoutNow:
		req = &TimeoutNowRequest{RPCHeader: f.header(), Term: f.u64(), LastIndex: f.u64()}
	default:
		return nil, fmt.Errorf("%w: raft request of kind %d", errProtocol, kind)
	}
	if err := f.end(); err != nil {
		return nil, err
	}
	return req, nil
}

// appendEntries decodes the head. readRaftEntries fills in the entries' data.
func (d *raftDecoder) appendEntries() (*raft.AppendEntriesRequest, [][2]uint32) {
	a := &raft.AppendEntriesRequest{RPCHeader: d.header(), Term: d.u64(), PrevLogEntry: d.u64(),
		PrevLogTerm: d.u64(), LeaderCommitIndex: d.u64()}
	n := int(d.u32())
	if d.err == nil && n != len(d.b)/raftEntryFixed {
		d.err = fmt.Errorf("%w: %d entries in %d bytes", errProtocol, n, len(d.b))
	}
	if d.err != nil || n == 0 {
		return a, nil
	}
	a.Entries = make([]*raft.Log, n)
	logs := make([]raft.Log, n)
	sizes := make([][2]uint32, n)
	for i := range logs {
		l := &logs[i]
		l.Index = d.u64()
		l.Term = d.u64()
		l.Type = raft.LogType(d.u8())
		if at := int64(d.u64()); at != 0 {
			l.AppendedAt = time.Unix(0, at)
		}
		sizes[i] = [2]uint32{d.u32(), d.u32()}
		if max(sizes[i][0], sizes[i][1]) > maxRaftEntry && d.err == nil {
			d.err = fmt.Errorf("%w: entry %d has %d and %d bytes", errProtocol, l.Index, sizes[i][0], sizes[i][1])
		}
		a.Entries[i] = l
	}
	return a, sizes
}

// readRaftEntries reads the data of the entries. Each gets memory of its own, because Raft and
// the log cache keep entries one by one.
func readRaftEntries(r io.Reader, entries []*raft.Log, sizes [][2]uint32) (err error) {
	for i, l := range entries {
		if n := sizes[i][0]; n > 0 {
			if l.Data, err = readRaftBytes(r, int(n)); err != nil {
				return err
			}
		}
		if n := sizes[i][1]; n > 0 {
			if l.Extensions, err = readRaftBytes(r, int(n)); err != nil {
				return err
			}
		}
	}
	return nil
}

// readRaftResponse reads a response into resp. If the peer responded with an error, it returns a
// *RemoteError, and the stream can still be used.
func readRaftResponse(r *bufio.Reader, resp any) error {
	status, head, err := readRaftHead(r)
	if err != nil {
		return err
	}
	if status == raftResponseProgress && len(head) == 0 {
		return errStillReceiving
	}
	if status == raftResponseError {
		return &RemoteError{Node: noNode, Message: string(head)}
	}
	if status != raftResponseOK {
		return fmt.Errorf("%w: raft response of status %d", errProtocol, status)
	}
	f := &raftDecoder{b: head}
	switch a := resp.(type) {
	case *raft.AppendEntriesResponse:
		*a = raft.AppendEntriesResponse{RPCHeader: f.header(), Term: f.u64(), LastLog: f.u64(), Success: f.bool(), NoRetryBackoff: f.bool()}
	case *raft.RequestVoteResponse:
		*a = raft.RequestVoteResponse{RPCHeader: f.header(), Term: f.u64(), Granted: f.bool()}
	case *raft.RequestPreVoteResponse:
		*a = raft.RequestPreVoteResponse{RPCHeader: f.header(), Term: f.u64(), Granted: f.bool()}
	case *raft.InstallSnapshotResponse:
		*a = raft.InstallSnapshotResponse{RPCHeader: f.header(), Term: f.u64(), Success: f.bool()}
	case *raft.TimeoutNowResponse:
		*a = raft.TimeoutNowResponse{RPCHeader: f.header()}
	default:
		return fmt.Errorf("%w: no raft response: %T", errProtocol, resp)
	}
	return f.end()
}
