package filter

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
)

// serverIdentity keeps this invariant: no server is mistaken for another server.
//
// The library remembers its vote by the candidate's address alone, and two nodes may have the same address, such as localhost. So
// the address in a request also names the server id. The library also counts a response for the server that it asked, whoever
// responded. A node that was down may ask a server that has since been replaced. It must not count the replacement's vote,
// because the replacement does not have the entries that the former server acknowledged.
type serverIdentity struct{ passAll }

func (serverIdentity) afterResponse(out *outgoing) error {
	id := out.response.(raft.WithRPCHeader).GetRPCHeader().ID
	if len(id) > 0 && string(id) != string(out.to.ID) {
		return fmt.Errorf("server %q responded instead of server %q", id, out.to.ID)
	}
	return nil
}

// peerName is the name of a candidate or leader in Raft.
func peerName(id, addr []byte) []byte {
	mark := " (" + string(id) + ")"
	if len(id) == 0 || bytes.HasSuffix(addr, []byte(mark)) {
		return addr
	}
	return append(bytes.Clone(addr), mark...)
}

// EncodePeer implements raft.Transport.
func (t *Transport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	return peerName([]byte(id), []byte(t.wire.AddressOf(raft.Server{ID: id, Address: addr})))
}

// DecodePeer implements raft.Transport.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }
