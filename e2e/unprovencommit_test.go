//go:build e2e

package e2e

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"lockstep/e2e/harness"
)

// unprovenCommits are links between nodes that can cut one node off, and then reproduce a request of hashicorp/raft: no entries,
// and a commit index beyond the previous entry. Raft sends it only if a leader's disk stalls at the right moment, so the links
// make it by leaving the entries out.
type unprovenCommits struct {
	t      *testing.T
	victim int
	group  uint32

	mu        sync.Mutex // guards what follows
	addresses map[[2]int]string
	state     linkState
	conns     []net.Conn // of the victim
}

type linkState int

const (
	linksPass linkState = iota
	linksCut
	linksDropEntries // the victim gets only the group's AppendEntries, without their entries
)

// address implements harness.ClusterOpts.PeerAddr.
func (u *unprovenCommits) address(from, to *harness.Node) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	pair := [2]int{from.ID, to.ID}
	if u.addresses[pair] == "" {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			u.t.Fatal(err)
		}
		u.t.Cleanup(func() { _ = ln.Close() })
		u.addresses[pair] = ln.Addr().String()
		go u.accept(ln, to, from.ID == u.victim || to.ID == u.victim)
	}
	return u.addresses[pair]
}

// set changes the state of the victim's links, and resets their connections.
func (u *unprovenCommits) set(state linkState) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, conn := range u.conns {
		_ = conn.Close()
	}
	u.state, u.conns = state, nil
}

func (u *unprovenCommits) accept(ln net.Listener, to *harness.Node, ofVictim bool) {
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		state := linksPass
		u.mu.Lock()
		if ofVictim {
			state, u.conns = u.state, append(u.conns, conn)
		}
		u.mu.Unlock()
		go u.relay(conn, to, state)
	}
}

func (u *unprovenCommits) relay(in net.Conn, to *harness.Node, state linkState) {
	defer func() { _ = in.Close() }()
	if state == linksCut || state == linksDropEntries && to.ID != u.victim {
		return
	}
	out, err := net.Dial("tcp", to.RaftAddr())
	if err != nil {
		return
	}
	defer func() { _ = out.Close() }()

	go func() {
		_, _ = io.Copy(in, out)
		_ = in.Close()
	}()
	if state == linksPass {
		_, _ = io.Copy(out, in)
		return
	}
	u.dropEntries(out, in)
}

// dropEntries passes on the group's Raft stream up to the first AppendEntries with entries. The formats are those of package
// transport.
func (u *unprovenCommits) dropEntries(out io.Writer, in io.Reader) {
	const raftStream, appendEntries = 2, 1
	read := func(n int) []byte {
		b := make([]byte, n)
		_, _ = io.ReadFull(in, b) // zeros end the stream
		return b
	}

	preamble := read(12)
	if preamble[5] != raftStream || binary.BigEndian.Uint32(preamble[6:]) != u.group {
		return
	}
	_, err := out.Write(append(preamble, read(int(binary.BigEndian.Uint16(preamble[10:])))...))

	for entries := uint32(0); err == nil && entries == 0; {
		prefix := read(5)
		if prefix[0] != appendEntries {
			return
		}
		head, at := read(int(binary.BigEndian.Uint32(prefix[1:]))), 1
		for range 2 { // the sender's id and address
			at += 4 + int(binary.BigEndian.Uint32(head[at:]))
		}
		at += 4 * 8 // the term, the previous entry's index and term, and the commit index
		entries = binary.BigEndian.Uint32(head[at:])

		request := binary.BigEndian.AppendUint32([]byte{appendEntries}, uint32(at+4))
		_, err = out.Write(append(append(request, head[:at]...), 0, 0, 0, 0))
	}
}
