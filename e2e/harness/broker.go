//go:build e2e

package harness

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Broker is one Apache Kafka node, controller and broker in one process, alone
// in its cluster. Its methods are called from the test goroutine only.
type Broker struct {
	Dist           *KafkaDist
	Dir            string // holds server.properties, data/, broker.log, broker.out
	NodeID         int
	Port           int
	ControllerPort int
	ExtraFlags     []string
	Tuning         []string // of the JVM, over the flags for a quick start
	clusterID      string   // of a cluster of several brokers; empty: one of its own
	Settings       []string // lines of server.properties that come last, and win
	Users          []string // with SCRAM, as kafka-storage format --add-scram takes them
	other          string   // the command that runs another broker than Kafka, as otherCommand has it; empty: Kafka
	at             string   // where that broker listens, if it cannot be told
	Machine        *Machine // on which it runs, with its node
	Proc           *Process
}

// BrokerReady bounds a start: 1.3 s alone on an idle machine, 5 s after a
// kill -9, many times that when three start on two busy cores.
const BrokerReady = 90 * time.Second

// NewBroker starts a broker on an empty disk and returns when it responds.
func NewBroker(t *testing.T, dir string, nodeID int) *Broker {
	t.Helper()
	b := MakeBroker(t, dir, nodeID)
	StartBrokers(t, b)
	return b
}

// MakeBroker chooses ports and a directory; format and start do the work and
// may be called from another goroutine than the test's, one at a time.
func MakeBroker(t *testing.T, dir string, nodeID int) *Broker {
	t.Helper()
	b := brokerOfCluster(t, dir, nodeID)
	t.Cleanup(func() {
		if b.Proc != nil {
			if err := b.Proc.Kill9(); err != nil {
				t.Error(err)
			}
		}
	})
	return b
}

// brokerOfCluster is MakeBroker for a cluster, which ends its brokers itself.
func brokerOfCluster(t *testing.T, dir string, nodeID int) *Broker {
	t.Helper()
	return &Broker{Dist: Kafka(t), Dir: dir, NodeID: nodeID, Port: FreePort(t), ControllerPort: FreePort(t)}
}

// otherBroker is brokerOfCluster for another broker than Kafka.
func otherBroker(t *testing.T, dir string, nodeID int, command string) *Broker {
	t.Helper()
	return &Broker{Dir: dir, NodeID: nodeID, Port: FreePort(t), other: command}
}

// embeddedCommand runs the fake broker of lockstep demo, which starts in a moment. It
// forgets its producers on kill -9: it may only be stopped. weak is what it does worse.
func embeddedCommand(t *testing.T, binary, weak string) string {
	if weak != "" {
		return fmt.Sprintf("%s {addr} {data} '%s'", weakBroker.Get(t), weak)
	}
	return binary + " embedded-broker --listen {addr} --data-dir {data}"
}

// otherCommand is what runs another broker: the shell's words, with {addr}, {host}, {port},
// {data} and {id} in place of what differs.
func (b *Broker) otherCommand() string {
	host, port, _ := strings.Cut(b.Addr(), ":")
	return "exec " + strings.NewReplacer("{addr}", b.Addr(), "{host}", host, "{port}", port,
		"{data}", b.DataDir(), "{id}", fmt.Sprint(b.NodeID)).Replace(b.other)
}

// is says whether a broker's id is this one's. Others than Kafka have ids of their own.
func (b *Broker) is(id int32) bool { return id == int32(b.NodeID) || b.other != "" && id >= 0 }

func (b *Broker) Addr() string    { return cmp.Or(b.at, b.Machine.Addr(b.Port)) }
func (b *Broker) DataDir() string { return filepath.Join(b.Dir, "data") }
func (b *Broker) OutFile() string { return filepath.Join(b.Dir, "broker.out.log") }

// properties are Kafka's defaults but for what one node alone needs and what
// shortens a start.
func (b *Broker) properties() string {
	controller := b.Machine.Addr(b.ControllerPort)
	lines := []string{
		"process.roles=broker,controller",
		fmt.Sprintf("node.id=%d", b.NodeID),
		fmt.Sprintf("controller.quorum.voters=%d@%s", b.NodeID, controller),
		"listeners=PLAINTEXT://" + b.Addr() + ",CONTROLLER://" + controller,
		"advertised.listeners=PLAINTEXT://" + b.Addr(),
		"controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"log.dirs=" + b.DataDir(),
		"auto.create.topics.enable=false",
		"group.initial.rebalance.delay.ms=0",
		"offsets.topic.replication.factor=1",
		"offsets.topic.num.partitions=4",
		"transaction.state.log.replication.factor=1",
		"transaction.state.log.min.isr=1",
		"transaction.state.log.num.partitions=2",
		"share.coordinator.state.topic.replication.factor=1",
		"share.coordinator.state.topic.min.isr=1",
		// A broker that was killed may register again only when the session of
		// its former life has ended; by default that alone takes 9 s.
		// Shorter than 4 s and a busy machine fences a living broker.
		"broker.session.timeout.ms=4000",
		"broker.heartbeat.interval.ms=1000",
		"num.network.threads=2",
		"num.io.threads=4",
		"log.cleaner.dedupe.buffer.size=8388608",
	}
	return strings.Join(append(lines, b.Settings...), "\n") + "\n"
}

// Format writes the configuration and gives the broker a cluster id of its own.
func (b *Broker) Format(ctx context.Context) error {
	if err := os.MkdirAll(b.Dir, 0o755); err != nil {
		return fmt.Errorf("make broker directory: %w", err)
	}
	if b.other != "" {
		return nil
	}
	conf := filepath.Join(b.Dir, "server.properties")
	if err := b.WriteProperties(); err != nil {
		return err
	}
	if b.clusterID == "" {
		b.clusterID = newClusterID()
	}
	if b.Users == nil {
		return b.Dist.blank.format(ctx, b, conf)
	}
	return b.formatByTool(ctx, conf)
}

// WriteProperties writes the file that the broker reads at its next start.
func (b *Broker) WriteProperties() error {
	if err := os.WriteFile(filepath.Join(b.Dir, "server.properties"), []byte(b.properties()), 0o644); err != nil {
		return fmt.Errorf("write broker configuration: %w", err)
	}
	return nil
}

// JoinClusterOf makes Format give the broker the cluster id of another, which has been formatted.
func (b *Broker) JoinClusterOf(other *Broker) { b.clusterID = other.clusterID }

func newClusterID() string {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails (crypto/rand)
	id[0] &= 0x7f        // a Kafka id must not start with '-', the sign of an option
	return base64.RawURLEncoding.EncodeToString(id)
}

// Start runs the broker and returns when it serves.
func (b *Broker) Start(ctx context.Context) error {
	if err := b.Spawn(); err != nil {
		return err
	}
	return b.waitReady(ctx)
}

// Spawn starts the process and does not wait for it to serve.
func (b *Broker) Spawn() error {
	cmd := b.command()
	out, err := os.OpenFile(b.OutFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("open broker output: %w", err)
	}
	defer out.Close() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = out, out
	b.Proc, err = StartProcess(fmt.Sprintf("kafka-%d", b.NodeID), cmd)
	return err
}

func (b *Broker) command() *exec.Cmd {
	if b.other != "" {
		return b.Machine.Command("sh", "-c", b.otherCommand())
	}
	flags := append(slices.Clone(b.ExtraFlags), b.Dist.JVMFlags(384, filepath.Join(b.Dir, "broker.log"))...)
	flags = append(flags, b.Tuning...)
	return b.Machine.Command(b.Dist.Java, append(flags, "kafka.Kafka", filepath.Join(b.Dir, "server.properties"))...)
}

// waitReady returns when the broker lists itself, which it does once it is
// registered and unfenced, and every partition it knows has a leader.
func (b *Broker) waitReady(ctx context.Context) error {
	err := WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error {
		if b.Proc.Exited() {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		req := kmsg.NewPtrMetadataRequest()
		req.SetVersion(9)
		resp, err := RawCall[*kmsg.MetadataResponse](ctx, b.Addr(), req)
		if err != nil {
			return err
		}
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				if p.ErrorCode != 0 || !b.is(p.Leader) {
					return fmt.Errorf("partition %s/%d has no leader yet (error %d)", *topic.Topic, p.Partition, p.ErrorCode)
				}
			}
		}
		for _, n := range resp.Brokers {
			if b.is(n.NodeID) {
				return nil
			}
		}
		return fmt.Errorf("broker is not in its own metadata yet")
	})
	if b.Proc.Exited() {
		return fmt.Errorf("kafka-%d ended at start: %w\n%s", b.NodeID, b.Proc.Err, Tail(b.OutFile(), 20))
	}
	if err != nil {
		return fmt.Errorf("kafka-%d not ready: %w", b.NodeID, err)
	}
	return nil
}

// Kill9 is SIGKILL; it returns when the process has been reaped.
func (b *Broker) Kill9(t *testing.T) {
	t.Helper()
	if err := b.Proc.Kill9(); err != nil {
		t.Fatal(err)
	}
}

// Stop is a controlled shutdown (SIGTERM).
func (b *Broker) Stop(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := b.Proc.Stop(ctx); err != nil {
		t.Fatal(err)
	}
}

// Restart starts the broker again on its disk and returns when it serves.
func (b *Broker) Restart(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), BrokerReady)
	defer cancel()
	if err := b.Start(ctx); err != nil {
		t.Fatal(err)
	}
}
