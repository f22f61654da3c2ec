package cutoff

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/prometheus/procfs"

	"lockstep/configs"
)

// socket is a line of /proc/PID/net/tcp or tcp6.
type socket struct {
	local, remote netip.AddrPort
	listens       bool
	unread        bool   // it has received bytes that its process has not read
	link          string // the target of its entry in /proc/PID/fd
}

func procFile(pid int, name string) string {
	if pid == 0 {
		return "/proc/self/" + name
	}
	return "/proc/" + strconv.Itoa(pid) + "/" + name
}

// findKafka accepts only Kafka's own process. If a proxy has the port, such as Docker's, the clients' packets may bypass the
// input hook.
func findKafka(listeners []configs.Listener, container int) (*Broker, error) {
	all, err := readSockets(container)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s socket) bool {
		return !s.listens || !slices.ContainsFunc(listeners, s.serves)
	})

	processes, err := procfs.AllProcs()
	if err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	}
	for _, p := range processes {
		if !isKafka(p) {
			continue
		}
		if own := ownedBy(p.PID, all); len(own) > 0 {
			return &Broker{pid: p.PID, listeners: own}, nil
		}
	}
	return nil, errors.New("no Kafka process on this machine appears to listen on the node's ports; this check needs root")
}

// serves reports whether a listening socket may be the one that a listener of the node replaces.
func (s socket) serves(l configs.Listener) bool {
	host, _, _ := net.SplitHostPort(l.Address()) // the configuration is valid
	if addr, err := netip.ParseAddr(host); err == nil && !addr.IsUnspecified() && !s.local.Addr().IsUnspecified() && addr != s.local.Addr() {
		return false
	}
	return int(s.local.Port()) == l.Port
}

// isKafka matches a JVM, whose main class may be in a file of arguments, and Kafka's native image.
func isKafka(p procfs.Proc) bool {
	args, _ := p.CmdLine() // a process that has ended matches nothing
	return len(args) > 0 && slices.Contains([]string{"java", "kafka.Kafka"}, filepath.Base(args[0]))
}

// openFiles returns the targets of a process's file descriptors. A process that has ended has none.
func openFiles(pid int) map[string]bool {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return nil
	}
	targets, _ := process.FileDescriptorTargets()
	links := make(map[string]bool, len(targets))
	for _, target := range targets {
		links[target] = true
	}
	return links
}

// ownedBy returns the sockets that a process has open.
func ownedBy(pid int, sockets []socket) []socket {
	links := openFiles(pid)
	return slices.DeleteFunc(slices.Clone(sockets), func(s socket) bool { return !links[s.link] })
}

// hasZooKeeper reports whether a JVM has ZooKeeper's jar open. Kafka 4 no longer ships it.
func hasZooKeeper(pid int) bool {
	for link := range openFiles(pid) {
		if matches, _ := filepath.Match("zookeeper-[0-9]*.jar", filepath.Base(link)); matches { // the pattern is valid
			return true
		}
	}
	return false
}

func (b *Broker) hasPort(at netip.AddrPort) bool {
	return slices.ContainsFunc(b.listeners, func(l socket) bool { return l.local.Port() == at.Port() })
}

// sockets returns those that the broker has open.
func (b *Broker) sockets() ([]socket, error) {
	all, err := readSockets(b.pid)
	return ownedBy(b.pid, all), err
}

// connections are those of the broker's connections that need a rule of their own.
type connections struct {
	// own are the source addresses of its connections to the listeners that the node will take. They stay open.
	own []netip.AddrPort
	// elsewhere are other processes' connections to its other listeners, which the move closes. Only they are dropped there,
	// because the next broker must reach its controller at such a port.
	elsewhere []socket
}

func (b *Broker) connections() (c connections, err error) {
	all, err := b.sockets()
	listens := make(map[uint16]bool)
	ends := make(map[netip.AddrPort]bool)
	for _, s := range all {
		listens[s.local.Port()] = listens[s.local.Port()] || s.listens
		ends[s.local] = true
	}

	for _, s := range all {
		switch {
		case b.hasPort(s.remote):
			c.own = append(c.own, s.local)
		case !s.listens && listens[s.local.Port()] && !b.hasPort(s.local) && !ends[s.remote]:
			c.elsewhere = append(c.elsewhere, s)
		}
	}
	return c, err
}

func (b *Broker) hasReadAll() bool {
	all, _ := b.sockets() // a broker that has ended reads nothing more
	return !slices.ContainsFunc(all, func(s socket) bool { return b.hasPort(s.local) && s.unread })
}

// hasClosed reports whether the broker has neither its listeners nor a connection that they accepted.
func (b *Broker) hasClosed() bool {
	all, _ := b.sockets() // the files of a broker that has ended are gone
	return !slices.ContainsFunc(all, func(s socket) bool { return b.hasPort(s.local) })
}

// readSockets returns the TCP sockets in the network namespace of a process.
func readSockets(pid int) ([]socket, error) {
	all, err := socketsIn(procFile(pid, ""))
	if err != nil {
		return nil, fmt.Errorf("read the broker's sockets: %w", err)
	}
	return all, nil
}

// socketsIn reads the tables of sockets below the directory of a process.
//
//nolint:staticcheck // procfs recommends netlink instead, which would have to enter the broker's network namespace
func socketsIn(dir string) (all []socket, err error) {
	const stateListen = 0x0A
	proc, err := procfs.NewFS(dir)
	if err != nil {
		return nil, err
	}
	v4, err := proc.NetTCP()
	if err != nil {
		return nil, err
	}
	v6, err := proc.NetTCP6()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel without IPv6 has no such table
		return nil, err
	}

	for _, line := range slices.Concat(v4, v6) {
		all = append(all, socket{
			local:   addrPort(line.LocalAddr, line.LocalPort),
			remote:  addrPort(line.RemAddr, line.RemPort),
			listens: line.St == stateListen,
			unread:  line.RxQueue > 0,
			link:    fmt.Sprintf("socket:[%d]", line.Inode),
		})
	}
	return all, nil
}

// addrPort turns an IPv4-mapped address into IPv4. Java's sockets have such addresses, but their packets are IPv4.
func addrPort(ip net.IP, port uint64) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(ip) // procfs returns 4 or 16 bytes
	return netip.AddrPortFrom(addr.Unmap(), uint16(port))
}
