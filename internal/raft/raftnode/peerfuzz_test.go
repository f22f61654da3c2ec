package raftnode

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// FuzzPeerCalls sends arbitrary calls of a member and of a rejected peer to a node. The node responds
// or refuses them, and does nothing else.
func FuzzPeerCalls(f *testing.F) {
	seed := func(method byte, v any) {
		raw, err := json.Marshal(v)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(method, raw)
	}
	seed(0, joinRequest{Enter: true, Node: fsm.CatalogNode{ID: 2, Incarnation: "x", Raft: "127.0.0.1:2", Listeners: map[string]string{"PLAINTEXT": "b:1"}}})
	seed(1, transferNote{Group: 1, From: 2, To: 3, Why: "why"})
	entry := fsm.EncodeEntry(0, []fsm.Command{fsm.Control(fsm.KindLogStart, fsm.LogStart{Offset: 5})})
	f.Add(byte(2), append(binary.BigEndian.AppendUint32(nil, 1), entry...))
	n := New(Config{ClusterID: "test", NodeID: 1, DataDir: f.TempDir(), Version: "test", Groups: 3,
		Listen: "127.0.0.1:1", Peers: map[int32]string{1: "127.0.0.1:1", 2: "127.0.0.1:2"}, Logger: hclog.NewNullLogger()})
	if err := n.Init(); err != nil {
		f.Fatal(err)
	}
	id := n.identity.Load()
	id.Member, id.Known = true, map[int32]string{2: "x"}
	ctx, cancel := context.WithCancel(f.Context())
	cancel() // the handlers must not wait
	notes := peercall.Handlers{}
	transferNoteCall.HandleFrom(notes, n.handleTransferNote)
	f.Fuzz(func(t *testing.T, method byte, payload []byte) {
		handlers := []transport.Handler{n.handleRawJoin, notes[transport.MethodTransferNote], n.handleSubmit}
		for _, from := range []transport.Hello{{NodeID: 2, Incarnation: "x"}, {NodeID: 3, Incarnation: "y"}} {
			response, err := handlers[int(method)%len(handlers)](ctx, from, payload)
			if err == nil && response == nil && method%3 != 1 {
				t.Error("neither an answer nor an error")
			}
			var a joinResponse
			if method%3 == 0 && err == nil {
				if err := json.Unmarshal(response, &a); err != nil || from.NodeID == 3 && a.Admitted {
					t.Errorf("a stranger is answered %q, %v", response, err)
				}
			}
		}
		for _, g := range n.Groups() {
			g.mu.Lock()
			note := g.transfers.last
			g.mu.Unlock()
			if note.From != 0 && (note.From != 2 || note.Group != g.ID) {
				t.Errorf("took the note %+v for group %d from node 2", note, g.ID)
			}
		}
	})
}

// handleRawJoin serves a join request as it comes from the network.
func (n *Node) handleRawJoin(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	handlers := peercall.Handlers{}
	joinCall.HandleFrom(handlers, n.handleJoin)
	return handlers[transport.MethodJoin](ctx, from, payload)
}
