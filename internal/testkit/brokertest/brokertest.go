// Package brokertest starts brokers in the process, for the tests of what speaks to one.
package brokertest

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/demo/embedded"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/weakbroker"
)

// Topic is on every broker that this package starts.
const Topic = "orders"

// Wait bounds how long a test waits.
const Wait = time.Minute

// Context ends after Wait.
func Context(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Wait)
	t.Cleanup(cancel)
	return ctx
}

// New starts an in-process broker with Topic of 4 partitions.
func New(t *testing.T, opts ...kfake.Opt) (*kfake.Cluster, string) {
	t.Helper()
	opts = append([]kfake.Opt{
		kfake.NumBrokers(1),
		kfake.MaxVersions(kversion.V4_0_0()),
		kfake.SeedTopics(4, Topic),
	}, opts...)
	c, err := kfake.NewCluster(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, c.ListenAddrs()[0]
}

// Weaken starts a weakening proxy in front of a broker.
func Weaken(t *testing.T, addr string, weak ...weakbroker.Weakness) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := weakbroker.Serve(ln, addr, weak...)
	t.Cleanup(f.Close)
	return ln.Addr().String()
}

// SimulatedAddr is the address of the broker that Simulated starts.
const SimulatedAddr = "broker:9092"

// Simulated is New and Weaken for a test inside synctest.Test. It returns the network on which the broker has SimulatedAddr.
func Simulated(t *testing.T, weak ...weakbroker.Weakness) (*kfake.Cluster, simnet.Host) {
	t.Helper()
	host := simnet.New(1).Host(1)
	c, addr := New(t, kfake.ListenFn(func(string, string) (net.Listener, error) { return host.Listen(t.Context(), "broker:19092") }))

	ln, err := host.Listen(t.Context(), SimulatedAddr)
	if err != nil {
		t.Fatal(err)
	}
	front := weakbroker.ServeDialing(ln, func(ctx context.Context) (net.Conn, error) { return host.Dial(ctx, addr) }, weak...)
	t.Cleanup(front.Close)
	return c, host
}

// NewEmbedded starts a broker that holds transactions, with Topic of 8 partitions.
func NewEmbedded(t *testing.T) (*kfake.Cluster, string) {
	t.Helper()
	b, err := embedded.Open(embedded.Config{Listen: "127.0.0.1:0", Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	if err := b.Cluster.CreateTopic(Topic, 8, nil); err != nil {
		t.Fatal(err)
	}
	return b.Cluster, b.Addr()
}
