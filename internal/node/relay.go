package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// relayAt returns the test for connections from the relay on host, nil without a host. It keeps no address, because a container
// may get another at each start.
func relayAt(host string) func(context.Context, netip.Addr) (bool, error) {
	if host == "" {
		return nil
	}

	return func(ctx context.Context, client netip.Addr) (bool, error) {
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return false, fmt.Errorf("look up the broker's host, to tell its relay from other clients: %w", err)
		}
		return slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap() == client.Unmap() }), nil
	}
}
