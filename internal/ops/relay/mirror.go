package relay

import (
	"context"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"lockstep/internal/sys/watch"
)

// ListPort is where a broker's container lists its open ports, on the network that it shares only with its node.
const ListPort = 7399

const (
	mirrorEvery = time.Second
	maxList     = 6 << 16 // every port, with a separator
)

// ListPorts tells each client of addr which TCP ports of this container are open on all its addresses, until ctx ends.
func ListPorts(ctx context.Context, addr string) error {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = l.Close() })

	accept(ctx, l, func(client net.Conn) {
		defer client.Close()

		ports := openPorts(procfs.DefaultMountPoint)
		client.SetDeadline(time.Now().Add(dialTimeout))
		_, _ = io.WriteString(client, strings.Join(ports, " ")+"\n") // the node asks again
	})
	return nil
}

// openPorts reads the kernel's tables of sockets. It leaves out a port that is bound to one address. Kafka's are, and through
// them clients would bypass the node.
//
//nolint:staticcheck // procfs recommends netlink instead, which needs a kernel module that a container cannot rely on
func openPorts(procDir string) (ports []string) {
	const stateListen = 0x0A
	proc, err := procfs.NewFS(procDir)
	if err != nil {
		return nil
	}
	v4, _ := proc.NetTCP()  // the node asks again
	v6, _ := proc.NetTCP6() // the table is missing without IPv6
	for _, socket := range slices.Concat(v4, v6) {
		if socket.St == stateListen && socket.LocalAddr.IsUnspecified() {
			ports = append(ports, strconv.FormatUint(socket.LocalPort, 10))
		}
	}
	return ports
}

// Mirror runs in the node's container, which shares the broker's names. It opens the other ports of the broker's container, such
// as those of JMX, and passes them on. The ports are asked for, because no file names them all, and JMX picks one at random.
type Mirror struct {
	List   string // the address of ListPorts
	Host   string // to bind; empty for all addresses
	Except []int  // the node's own ports
}

// Run follows the list until ctx ends.
func (m Mirror) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()

	broker, _, _ := net.SplitHostPort(m.List) // a malformed address lists nothing
	open := map[int]net.Listener{}
	for {
		wanted := m.ask(ctx)
		for port, l := range open {
			if !slices.Contains(wanted, port) {
				_ = l.Close() // its connections go on
				delete(open, port)
			}
		}

		for _, port := range wanted {
			if open[port] != nil || slices.Contains(m.Except, port) {
				continue
			}
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(m.Host, strconv.Itoa(port)))
			if err != nil {
				continue // an outgoing connection may have the port for a while
			}
			open[port] = l
			all.Go(func() { accept(ctx, l, func(client net.Conn) { pass(ctx, client, broker) }) })
		}

		if !watch.Pause(ctx, mirrorEvery) {
			break
		}
	}

	for _, l := range open {
		_ = l.Close() // nothing is buffered
	}
}

// ask returns the listed ports, none while the broker's container is down.
func (m Mirror) ask(ctx context.Context) (ports []int) {
	c, err := dial(ctx, m.List)
	if err != nil {
		return nil
	}
	defer c.Close()

	c.SetDeadline(time.Now().Add(dialTimeout))
	list, err := io.ReadAll(io.LimitReader(c, maxList))
	if err != nil || !strings.HasSuffix(string(list), "\n") {
		return nil
	}

	for word := range strings.FieldsSeq(string(list)) {
		if port, err := strconv.ParseUint(word, 10, 16); err == nil && port > 0 {
			ports = append(ports, int(port))
		}
	}
	return ports
}
