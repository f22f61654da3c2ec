package transport

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// raftBuffer is the size of one TLS record. It is small because a node has dozens of streams. Larger entries bypass the buffer.
	raftBuffer = 16 << 10

	// restoreScale is how many bytes of a snapshot give its receiver another RaftTimeout to sync and decode it.
	restoreScale = 4 << 20

	// voteTimeout is longer than RaftTimeout, because a vote waits for the voter's disk. Even a late response is useful, because the
	// candidate adjusts its election timeout to it.
	voteTimeout = time.Minute
)

// RaftStream is an outgoing connection of a Raft group. One goroutine sends requests, and one receives the responses in the same
// order. Any goroutine may close it.
type RaftStream struct {
	// Peer is what the other node said in the handshake. It does not change.
	Peer *Hello

	conn   net.Conn
	below  net.Conn // the same connection, without the registry's wrapper
	target raftTarget
	r      *bufio.Reader
	w      *bufio.Writer
	head   raftEncoder // owned by the sending goroutine
}

func newRaftStream(c *conn, target raftTarget, peer Hello) *RaftStream {
	return &RaftStream{Peer: &peer, conn: c, below: c.Conn, target: target,
		r: bufio.NewReaderSize(c, raftBuffer), w: bufio.NewWriterSize(deadlineWriter{c, RaftTimeout}, raftBuffer)}
}

// Send sends a request, without the data of a snapshot.
func (s *RaftStream) Send(req any) error {
	if err := s.head.request(req); err != nil {
		return err
	}

	var entries []*raft.Log
	if a, ok := req.(*raft.AppendEntriesRequest); ok {
		entries = a.Entries
	}
	if _, plain := s.below.(*net.TCPConn); plain && len(entries) > 0 { // one vectored write, and no copy
		pieces := append(make(net.Buffers, 0, 1+2*len(entries)), s.head)
		for _, l := range entries {
			pieces = append(pieces, l.Data, l.Extensions)
		}
		return writeVectored(s.below, pieces)
	}

	if _, err := s.w.Write(s.head); err != nil {
		return err
	}
	for _, l := range entries {
		if _, err := s.w.Write(l.Data); err != nil {
			return err
		}
		if _, err := s.w.Write(l.Extensions); err != nil {
			return err
		}
	}
	return s.w.Flush()
}

// Receive reads the response to the oldest request that has none yet.
func (s *RaftStream) Receive(resp any) error { return s.read(resp, RaftTimeout) }

// Close ends Send and Receive.
func (s *RaftStream) Close() error { return s.conn.Close() }

// roundTrip sends a request, with the data of a snapshot if it has one, and reads the response.
func (s *RaftStream) roundTrip(req, resp any, snapshot io.Reader) error {
	if err := s.Send(req); err != nil {
		return err
	}

	timeout := RaftTimeout
	switch r := req.(type) {
	case *raft.RequestVoteRequest:
		timeout = voteTimeout
	case *raft.InstallSnapshotRequest:
		timeout *= time.Duration(1 + r.Size/restoreScale)
		if _, err := io.CopyN(s.w, snapshot, r.Size); err != nil {
			return fmt.Errorf("send the snapshot: %w", noEOF(err))
		}
		if err := s.w.Flush(); err != nil {
			return err
		}
	}
	return s.read(resp, timeout)
}
