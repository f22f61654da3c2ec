package cutoff

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"strconv"

	"lockstep/configs"
)

// UsualAddress is where a broker is asked if nothing names its address.
const UsualAddress = "127.0.0.1:9092"

// FindBrokerFile returns the server.properties of the Kafka process that listens at address on this machine, as lockstep migrate
// finds it. It returns "" if no such process is visible, which takes root or the broker's user.
func FindBrokerFile(ctx context.Context, address string) string {
	listener, err := configs.ParseListener("BROKER://" + cmp.Or(address, UsualAddress))
	if err != nil || !isOwnHost(ctx, listener.Host) {
		return ""
	}
	if address == "" {
		listener.Host = "" // the broker may be bound to one interface, which its file names
	}

	pid, err := Process([]configs.Listener{listener})
	if err != nil {
		return ""
	}
	file, err := PropertiesFile(pid)
	if err != nil || !sharesRoot(pid) {
		return ""
	}
	return file
}

// isOwnHost keeps a local broker's file from being taken for that of a broker on another machine.
func isOwnHost(ctx context.Context, host string) bool {
	ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // asking the broker reports a wrong name
	own, _ := net.InterfaceAddrs()                          // without them only loopback counts
	return slices.ContainsFunc(ips, func(ip net.IP) bool {
		return ip.IsLoopback() || slices.ContainsFunc(own, func(addr net.Addr) bool {
			network, ok := addr.(*net.IPNet)
			return ok && network.IP.Equal(ip)
		})
	})
}

// sharesRoot is false for a process in a container, whose paths mean other files.
func sharesRoot(pid int) bool {
	theirs, errTheirs := os.Stat("/proc/" + strconv.Itoa(pid) + "/root")
	ours, errOurs := os.Stat("/")
	return errTheirs == nil && errOurs == nil && os.SameFile(ours, theirs)
}
