package cutoff

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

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

	processes, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	}
	for _, p := range processes {
		if pid, err := strconv.Atoi(p.Name()); err == nil && isKafka(pid) {
			if own := ownedBy(pid, all); len(own) > 0 {
				return &Broker{pid: pid, listeners: own}, nil
			}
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
func isKafka(pid int) bool {
	line, _ := os.ReadFile(procFile(pid, "cmdline")) // a process that has ended matches nothing
	program, _, _ := strings.Cut(string(line), "\x00")
	return slices.Contains([]string{"java", "kafka.Kafka"}, filepath.Base(program))
}

// openFiles returns the targets of a process's file descriptors. A process that has ended has none.
func openFiles(pid int) map[string]bool {
	dir, links := procFile(pid, "fd"), make(map[string]bool)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if link, err := os.Readlink(filepath.Join(dir, e.Name())); err == nil { // otherwise it was closed meanwhile
			links[link] = true
		}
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
	listens, ends := make(map[uint16]bool), make(map[netip.AddrPort]bool)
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
func readSockets(pid int) (all []socket, err error) {
	for _, name := range []string{"net/tcp", "net/tcp6"} {
		text, err := os.ReadFile(procFile(pid, name))
		if name == "net/tcp6" && errors.Is(err, fs.ErrNotExist) { // the kernel has no IPv6
			break
		} else if err != nil {
			return nil, fmt.Errorf("read the broker's sockets: %w", err)
		}

		for line := range strings.Lines(string(text)) {
			if s, ok := parseSocket(line); ok {
				all = append(all, s)
			}
		}
	}
	return all, nil
}

// parseSocket returns false for the heading.
func parseSocket(line string) (s socket, ok bool) {
	const local, remote, state, queues, inode = 1, 2, 3, 4, 9
	const stateListen, nothingReceived = "0A", ":00000000"

	fields := strings.Fields(line)
	if len(fields) <= inode {
		return s, false
	}
	s = socket{local: parseAddress(fields[local]), remote: parseAddress(fields[remote]), listens: fields[state] == stateListen,
		unread: !strings.HasSuffix(fields[queues], nothingReceived), link: "socket:[" + fields[inode] + "]"}
	return s, s.local.IsValid()
}

// parseAddress reads ADDRESS:PORT in hexadecimal. The kernel prints each four bytes of the address as a number of this machine.
func parseAddress(text string) netip.AddrPort {
	host, portText, _ := strings.Cut(text, ":")
	raw, hostErr := hex.DecodeString(host)
	port, portErr := strconv.ParseUint(portText, 16, 16)
	if hostErr != nil || portErr != nil || len(raw)%4 != 0 {
		return netip.AddrPort{}
	}

	for word := range slices.Chunk(raw, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	addr, _ := netip.AddrFromSlice(raw) // another length gives the invalid address
	return netip.AddrPortFrom(addr.Unmap(), uint16(port))
}
