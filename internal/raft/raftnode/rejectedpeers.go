package raftnode

import (
	"errors"
	"sync"
	"time"

	"lockstep/internal/raft/raftnode/recovery"
	"lockstep/internal/sys/finding"
	"lockstep/transport"
)

// rejectionTimeout is how long a peer stays listed after its last rejection. A running peer renews it several times a second.
const rejectionTimeout = 10 * time.Second

// rejectedPeers are the peers that get no Raft stream, such as nodes that lost their data_dir.
type rejectedPeers struct {
	mu     sync.Mutex          // guards what follows
	seen   map[int32]rejection // all of them
	fenced map[int32]rejection // only those passed to Fence

	recovered recovery.Refusals // separate from seen, because the real member with that id may be healthy
}

type rejection struct {
	why  finding.Reason
	seen time.Time
}

func (r rejection) expired() bool { return time.Since(r.seen) >= rejectionTimeout }

// RejectedPeers returns the peers that get no Raft stream, with the reason.
func (n *Node) RejectedPeers() map[int32]finding.Reason {
	n.rejectedPeers.mu.Lock()
	defer n.rejectedPeers.mu.Unlock()
	out := make(map[int32]finding.Reason, len(n.rejectedPeers.seen))
	for id, s := range n.rejectedPeers.seen {
		if !s.expired() {
			out[id] = s.why
		}
	}
	for id, note := range n.otherCluster.All() {
		out[id] = finding.Because(finding.TwoClusters, note.Message)
	}
	return out
}

// note lists a peer as rejected, or unlists it if err is nil. A peer that merely has not registered yet is not listed.
func (p *rejectedPeers) note(id int32, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err == nil:
		delete(p.seen, id)
	case !errors.Is(err, errNotRegistered):
		p.seen[id] = rejection{finding.ReasonFrom(err), time.Now()}
	}
}

// Fence refuses Raft streams to a peer for rejectionTimeout. The caller repeats the call for as long as the reason applies.
func (n *Node) Fence(id int32, why string) {
	n.rejectedPeers.mu.Lock()
	old, known := n.rejectedPeers.fenced[id]
	n.rejectedPeers.fenced[id] = rejection{notVoting(why), time.Now()}
	n.rejectedPeers.mu.Unlock()
	n.rejectedPeers.note(id, errors.New(why))
	if !known || old.expired() {
		n.log.Error("a node is kept out", "node", id, "reason", why)
		n.transport.DropPeer(id)
	}
}

// fenceReason returns why Fence refuses a peer, nil if it does not.
func (p *rejectedPeers) fenceReason(id int32) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if k, ok := p.fenced[id]; ok && !k.expired() {
		return errors.New(k.why.Text)
	}
	return nil
}

// DialFailure says why this node cannot connect to a peer. Any goroutine.
func (n *Node) DialFailure(peer int32) transport.DialFailure { return n.transport.DialFailure(peer) }
