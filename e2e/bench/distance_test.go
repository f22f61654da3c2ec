//go:build e2e

package bench

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/links"
)

// Relays stand for the network between the machines. They cost CPU, so only the rows with a distance
// go through them, and the same warm brokers serve both kinds of row.

// farMachine is the one that a row may put further away.
const farMachine = 3

// withDistance measures while the machines of each side reach each other through relays.
func (b *bench) withDistance(rows []report.Row, measure func([]report.Row)) {
	for _, key := range b.sidesOf(rows...) {
		s := b.wake(key)
		if s.net == nil {
			s.net = links.NewNetwork(b.t)
		}
		if s.Cluster != nil {
			defer b.relayNodes(s)()
		} else {
			defer b.relayBrokers(s)()
		}
	}
	measure(rows)
}

// apart takes a sample at a row's distances.
func (b *bench) apart(s *side, row report.Row, measure func(*side, report.Row) report.Sample) report.Sample {
	if row.Apart == 0 {
		return measure(s, row)
	}
	s.net.Apart(1, 2, row.Apart)
	s.net.Apart(1, farMachine, max(row.Apart, row.Far))
	s.net.Apart(2, farMachine, max(row.Apart, row.Far))
	before := map[[2]int]int64{}
	for ends, l := range s.net.Links {
		before[ends] = l.Felt()
	}
	sample := measure(s, row)
	for ends, l := range s.net.Links {
		needed := row.Kind != report.Refill || ends[0] == wipedMachine
		if needed && l.Felt() == before[ends] {
			b.t.Fatalf("%s: machine %d reaches machine %d past the relay", s.What, ends[0], ends[1])
		}
	}
	return sample
}

func (b *bench) relayNodes(s *side) (undo func()) {
	return b.restartWith(s, func(n *harness.Node) []string {
		var peers []string
		for _, to := range s.nodes() {
			at := to.RaftAddr()
			if to != n {
				at = s.net.Addr(n, to)
			}
			peers = append(peers, fmt.Sprintf("%d=%s", to.ID, at))
		}
		return []string{"raft.peers=" + strings.Join(peers, ",")}
	})
}

// A native broker cannot be told another address of its peers without a restart, which would leave its
// JVM cold. So they know each other by name, and each has a hosts file of its own.

func hostsFile(broker *harness.Broker) string { return filepath.Join(broker.Dir, "hosts") }

// namePeers gives a native broker a listener for its peers, on a port.
func (b *bench) namePeers(broker *harness.Broker, port int) {
	broker.ExtraFlags = append(broker.ExtraFlags, "-Djdk.net.hosts.file="+hostsFile(broker), "-Dsun.net.inetaddr.ttl=0")
	broker.Settings = append(broker.Settings,
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,PEERS://%s", broker.Addr(), harness.Loopback(broker.ControllerPort), harness.Loopback(port)),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,PEERS://machine%d:%d", broker.Addr(), broker.NodeID, port),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PEERS:PLAINTEXT", "inter.broker.listener.name=PEERS")
	b.writeHosts(broker, "127.0.0.1")
}

func (b *bench) writeHosts(broker *harness.Broker, peersAt string) {
	self, err := os.Hostname()
	b.must(err)
	text := fmt.Sprintf("127.0.0.1 localhost %s machine%d\n", self, broker.NodeID)
	for id := 1; id <= 3; id++ {
		if id != broker.NodeID {
			text += fmt.Sprintf("%s machine%d\n", peersAt, id)
		}
	}
	b.must(os.MkdirAll(broker.Dir, 0o755))
	b.must(os.WriteFile(hostsFile(broker)+".new", []byte(text), 0o644))
	b.must(os.Rename(hostsFile(broker)+".new", hostsFile(broker)))
}

func (b *bench) relayBrokers(s *side) (undo func()) {
	for _, from := range s.Natives {
		host := fmt.Sprintf("127.0.61.%d", from.NodeID)
		for id, port := range b.peerPorts {
			if id != from.NodeID && s.net.Link(from.NodeID, id) == nil {
				s.net.Links[[2]int{from.NodeID, id}] = links.StartAt(b.t, net.JoinHostPort(host, fmt.Sprint(port)), harness.Loopback(port))
			}
		}
		b.writeHosts(from, host)
	}
	b.reconnect(s)
	return func() {
		for _, broker := range s.Natives {
			b.writeHosts(broker, "127.0.0.1")
		}
		b.reconnect(s)
		for _, l := range s.net.Links {
			l.CloseAll()
		}
	}
}

// reconnect makes the followers fetch over new connections. No setting does that for a fetcher that has
// partitions, so it shuts their sockets down.
func (b *bench) reconnect(s *side) {
	ports := slices.Collect(maps.Values(b.peerPorts))
	for _, jvm := range s.jvms() {
		process, err := unix.PidfdOpen(jvm.PID, 0)
		b.must(err)
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", jvm.PID))
		b.must(err)
		for _, file := range files {
			n, _ := strconv.Atoi(file.Name())
			if fd, err := unix.PidfdGetfd(process, n, 0); err == nil { // else it is closed by now; apart checks the result
				if slices.Contains(ports, peerPort(fd)) {
					_ = unix.Shutdown(fd, unix.SHUT_RDWR) // the same
				}
				b.must(unix.Close(fd))
			}
		}
		b.must(unix.Close(process))
	}
	harness.Pause(b.t.Context(), 3*time.Second) // a fetcher waits for a second after an error
}

// peerPort returns 0 unless a file is a connected socket.
func peerPort(fd int) int {
	peer, _ := unix.Getpeername(fd)
	switch at := peer.(type) {
	case *unix.SockaddrInet4:
		return at.Port
	case *unix.SockaddrInet6:
		return at.Port
	}
	return 0
}

// nearPause is too short for an election.
const nearPause = 200 * time.Millisecond

// pauseNear stops each near machine once while records flow, so that the far one gets ahead of it.
func (b *bench) pauseNear(ctx context.Context, p *producers) {
	stop := p.pace(ctx, 1)
	for id := 1; id < farMachine; id++ {
		for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
			b.must(signalAll(p.log.side.machine(id), sig))
			harness.Pause(ctx, nearPause)
		}
	}
	stop()
	b.settle(ctx, p)
}

// ledNear returns the partitions that the far machine only follows.
func (b *bench) ledNear(ctx context.Context, l *topicLog) (partitions []int32) {
	md, err := harness.Metadata(ctx, l.side.Seeds[0], l.name)
	b.must(err)
	for _, p := range md.Topics[0].Partitions {
		if p.Leader != farMachine {
			partitions = append(partitions, p.Partition)
		}
	}
	slices.Sort(partitions)
	if len(partitions) == 0 {
		b.t.Fatalf("%s: the far machine leads all of %s", l.side.What, l.name)
	}
	return partitions
}
