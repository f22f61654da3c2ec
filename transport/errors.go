package transport

import (
	"errors"
	"fmt"
)

var (
	// ErrNotSent is returned by Call when the request was certainly not executed: the peer was
	// not reached, refused this node or was busy, or the request was not sent completely. The
	// caller may try again.
	ErrNotSent = errors.New("request not sent")

	// ErrOutcomeUnknown is returned by Call when the request was sent and no response came. It
	// may have been executed, or may still be executed later, so the caller must not treat it as failed.
	ErrOutcomeUnknown = errors.New("outcome unknown")

	// ErrConnLost is returned, together with ErrOutcomeUnknown, when the connection ended
	// between request and response.
	ErrConnLost = errors.New("connection lost")

	// ErrUnknownMethod is returned, together with ErrNotSent, when the peer has no handler for
	// the method, because it runs another version.
	ErrUnknownMethod = errors.New("peer has no handler for this method")

	// ErrBusy is returned, together with ErrNotSent, when the peer runs as many handlers, or
	// holds as many bytes, for this node as it allows.
	ErrBusy = errors.New("peer is busy")

	// ErrTooLarge is returned, together with ErrNotSent, for a payload above MaxMessage.
	ErrTooLarge = errors.New("payload exceeds the largest message")

	// ErrUnknownPeer is returned when no address is known for a node.
	ErrUnknownPeer = errors.New("unknown peer")

	// ErrRaftDisabled is returned by Raft dials after DisableRaft.
	ErrRaftDisabled = errors.New("raft streams are disabled on this node")

	// ErrClosed is returned after Close.
	ErrClosed = errors.New("transport closed")

	// errNotLockstep is for input that no node sends: from a port scanner, a browser, or TLS on
	// a plain port.
	errNotLockstep = errors.New("not a lockstep node")

	// errProtocol is for a peer that broke the protocol after a good handshake. The connection
	// is closed.
	errProtocol = errors.New("protocol violation")
)

// RefusedError is returned when the handshake with a peer ended in a refusal.
type RefusedError struct {
	Node   int32  // the node that was dialled
	Reason string // the message of the side that refused
	ByPeer bool   // else this node refused the peer
	err    error  // of this node's checks or Gate; nil if ByPeer
}

func (e *RefusedError) Error() string {
	if e.ByPeer {
		return fmt.Sprintf("node %d refused this node: %s", e.Node, e.Reason)
	}
	return fmt.Sprintf("refused node %d: %s", e.Node, e.Reason)
}

// Unwrap returns the error of this node's Gate.
func (e *RefusedError) Unwrap() error { return e.err }

// RemoteError is the error that a peer's handler returned. The request was executed.
type RemoteError struct {
	Node    int32
	Message string
	From    Hello // the peer's Hello; empty on a Raft stream
}

func (e *RemoteError) Error() string { return fmt.Sprintf("node %d: %s", e.Node, e.Message) }
