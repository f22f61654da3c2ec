package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"syscall"
	"time"
)

// DialFault is the step at which a connection to a peer failed. The values are a part of the status in JSON.
type DialFault string

const (
	FaultName        DialFault = "unknown-host"
	FaultNoResponse  DialFault = "no-response"
	FaultNoListener  DialFault = "no-listener"
	FaultCertificate DialFault = "certificate"
	FaultRefused     DialFault = "refused" // one of the two nodes refused the other's Hello
	FaultOther       DialFault = "other"
)

// Rejected reports whether the peer is running, but the handshake with it fails.
func (f DialFault) Rejected() bool { return f == FaultCertificate || f == FaultRefused }

// DialFailure says why this node has no connection for calls to a peer.
type DialFailure struct {
	Fault  DialFault
	Reason string
	Since  time.Time // the first of the attempts that failed in a row
}

// DialFailure returns the failure of the last attempt to connect to a node. It is zero if that attempt succeeded.
func (t *Transport) DialFailure(node int32) DialFailure {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failures[node]
}

func (t *Transport) noteDial(node int32, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if err == nil {
		delete(t.failures, node)
		return
	}

	since := t.failures[node].Since
	if since.IsZero() {
		since = time.Now()
	}
	t.failures[node] = DialFailure{Fault: faultOf(err), Reason: reasonOf(err), Since: since}
}

func faultOf(err error) DialFault {
	_, refused := errors.AsType[*RefusedError](err)
	_, unresolved := errors.AsType[*net.DNSError](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	network, isNetwork := errors.AsType[net.Error](err)

	switch {
	case refused:
		return FaultRefused
	case unresolved:
		return FaultName
	case untrusted, isOp && op.Op == "remote error": // crypto/tls exports no type for a peer's alert
		return FaultCertificate
	case errors.Is(err, syscall.ECONNREFUSED):
		return FaultNoListener
	case isNetwork && network.Timeout(), errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return FaultNoResponse
	}
	return FaultOther
}
