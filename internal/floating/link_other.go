//go:build !linux

package floating

import (
	"errors"
	"net/netip"
)

var errNotLinux = errors.New("floating addresses need Linux")

// InterfaceFor returns the name of the network interface on which this machine would hold an address.
func InterfaceFor(netip.Addr) (string, error) { return "", errNotLinux }

func openLink(netip.Addr, chan<- claim) (link, bool, error) { return nil, false, errNotLinux }
