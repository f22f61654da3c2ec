package raftnode

import (
	"errors"
	"sync"
	"time"

	"lockstep/internal/raft/raftnode/recovery"
)

// strangerTimeout is how long a peer counts as a stranger after it was last seen. A
// stranger that runs calls, or is called, several times a second.
const strangerTimeout = 10 * time.Second

// strangers are the peers that get no Raft stream.
type strangers struct {
	mu      sync.Mutex         // guards what follows
	seen    map[int32]stranger // all of them
	keptOut map[int32]stranger // only those that KeepOut names
	told    map[int32]stranger // those that Tell names

	recovered recovery.Refusals // not in seen: the member with that id may be well
}

type stranger struct {
	why  string
	seen time.Time
}

func (s stranger) expired() bool { return time.Since(s.seen) >= strangerTimeout }

// Strangers returns the peers that get no Raft stream, with the reason.
func (n *Node) Strangers() map[int32]string {
	n.strangers.mu.Lock()
	defer n.strangers.mu.Unlock()
	out := make(map[int32]string, len(n.strangers.seen))
	for id, s := range n.strangers.seen {
		if !s.expired() {
			out[id] = s.why
		}
	}
	return out
}

// note lists a peer as a stranger for the reason err, or no longer if err is nil. A
// peer that may still be registered is not listed.
func (s *strangers) note(id int32, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		delete(s.seen, id)
	case !errors.Is(err, errNotRegistered):
		s.seen[id] = stranger{err.Error(), time.Now()}
	}
}

// KeepOut refuses Raft streams to a peer for strangerTimeout. The caller repeats the
// call for as long as the reason holds.
func (n *Node) KeepOut(id int32, why string) {
	n.strangers.mu.Lock()
	old, known := n.strangers.keptOut[id]
	n.strangers.keptOut[id] = stranger{why, time.Now()}
	n.strangers.mu.Unlock()
	n.strangers.note(id, errors.New(why))
	if !known || old.expired() {
		n.log.Error("a node is kept out", "node", id, "reason", why)
		n.transport.DropPeer(id)
	}
}

// keepOutReason returns why KeepOut refuses a peer, nil if it does not.
func (s *strangers) keepOutReason(id int32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k, ok := s.keptOut[id]; ok && !k.expired() {
		return errors.New(k.why)
	}
	return nil
}

// tellFor is how long Tell refuses a peer's calls. A peer dials several times in it.
const tellFor = time.Second

// Tell puts a message into a peer's log. Every build logs why a handshake was refused, so the
// peer's connections are closed, and those for calls are refused for a moment.
func (n *Node) Tell(id int32, message string) {
	n.strangers.mu.Lock()
	n.strangers.told[id] = stranger{message, time.Now()}
	n.strangers.mu.Unlock()
	n.transport.DropPeer(id)
}

// message returns what Tell has for a peer, nil if nothing.
func (s *strangers) message(id int32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m, ok := s.told[id]; ok && time.Since(m.seen) < tellFor {
		return errors.New(m.why)
	}
	return nil
}
