package simnet

import (
	"context"
	"net"
	"time"
)

// Lookups is what the name servers do.
type Lookups string

// The zero value is name servers that work.
const (
	LookupsWork Lookups = ""
	LookupsFail Lookups = "fail" // at once
	LookupsHang Lookups = "hang" // and then fail
	LookupsLate Lookups = "late" // the first of two servers is dead
)

// serverTimeout is how long a resolver waits for one name server.
const serverTimeout = 5 * time.Second

// SetLookups changes the name servers of all machines.
func (n *Network) SetLookups(l Lookups) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lookups = l
}

// LookupHost returns the name as its own address, if the name servers respond.
func (h Host) LookupHost(ctx context.Context, host string) ([]string, error) {
	h.n.mu.Lock()
	l := h.n.lookups
	h.n.mu.Unlock()

	switch l {
	case LookupsFail:
		return nil, &net.DNSError{Name: host, Err: "server misbehaving", IsTemporary: true}
	case LookupsHang:
		wait(ctx.Done(), nil, time.Now().Add(2*serverTimeout))
	case LookupsLate:
		wait(ctx.Done(), nil, time.Now().Add(serverTimeout))
	case LookupsWork:
		return []string{host}, nil
	}

	if l == LookupsHang || ctx.Err() != nil {
		return nil, &net.DNSError{Name: host, Err: "i/o timeout", IsTimeout: true}
	}
	return []string{host}, nil
}
