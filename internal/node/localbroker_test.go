package node

import (
	"context"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/testaddr"
)

const anyPort = "127.0.0.1:0"

// greeted is a localBroker in front of kfake.
type greeted struct {
	*localBroker
	t *testing.T
}

func greet(t *testing.T, addr string) *greeted {
	t.Helper()
	return opened(t, newLocalBroker(broker.Config{BootstrapServer: addr, Logger: hclog.NewNullLogger()}))
}

func opened(t *testing.T, b *localBroker) *greeted {
	t.Helper()
	if err := b.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return &greeted{b, t}
}

// await waits for what the watcher brings about, and no channel tells of.
func (g *greeted) await(what string, cond func() bool) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), 20*time.Second)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			g.t.Fatalf("timeout: no %s", what)
		}
	}
}

func (g *greeted) hasAuthorizer() bool { return reflect.DeepEqual(g.Report().Authorizer, new(true)) }

// alone is what a node knows of other brokers if it has no peers.
func alone() (with, without bool) { return false, false }

// gated is a listener that accepts no connection before it is open.
type gated struct {
	net.Listener
	open chan struct{}
}

// Accept implements net.Listener.
func (g gated) Accept() (net.Conn, error) {
	<-g.open
	return g.Listener.Accept()
}

// startKfake starts a broker that has the test's controls, and serves then.
func startKfake(t *testing.T, addr string, control func(*kfake.Cluster)) *kfake.Cluster {
	t.Helper()
	open := make(chan struct{})
	defer close(open)
	k, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ListenFn(func(network, _ string) (net.Listener, error) {
		ln, err := net.Listen(network, addr)
		return gated{ln, open}, err
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Close)
	control(k)
	return k
}

// says makes kfake respond to DescribeConfigs with a code or an authorizer.
func says(k *kfake.Cluster, answer func() (code int16, authorizer string, answered bool)) {
	k.ControlKey(int16(kmsg.DescribeConfigs), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		k.KeepControl()
		code, authorizer, answered := answer()
		if !answered {
			return nil, nil, false
		}
		resp := kreq.ResponseKind().(*kmsg.DescribeConfigsResponse)
		for _, asked := range kreq.(*kmsg.DescribeConfigsRequest).Resources {
			r := kmsg.NewDescribeConfigsResponseResource()
			r.ErrorCode, r.ResourceType, r.ResourceName = code, asked.ResourceType, asked.ResourceName
			if authorizer != "" {
				c := kmsg.NewDescribeConfigsResponseResourceConfig()
				c.Name, c.Value = "authorizer.class.name", &authorizer
				r.Configs = append(r.Configs, c)
			}
			resp.Resources = append(resp.Resources, r)
		}
		return resp, nil, true
	})
}

// A broker that responds before it lists itself in its Metadata is up when it does.
func TestBrokerMissingInItsMetadata(t *testing.T) {
	first, listed := make(chan struct{}), new(atomic.Bool)
	tell := sync.OnceFunc(func() { close(first) })
	k := startKfake(t, anyPort, func(k *kfake.Cluster) {
		k.ControlKey(int16(kmsg.Metadata), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
			k.KeepControl()
			if listed.Load() {
				return nil, nil, false
			}
			tell()
			return kreq.ResponseKind(), nil, true
		})
	})
	b := greet(t, k.ListenAddrs()[0])
	<-first
	if b.health.State().Up {
		t.Error("the broker is up, although it cannot be examined yet")
	}
	listed.Store(true)
	b.await("the broker to be up, and open", func() bool { return b.health.State().Up && !b.MayAuthorize(alone) })
}

// A broker that responds before it knows its settings is asked again, though its
// health does not change; until then it is asked about clients.
func TestBrokerWithoutSettingsYet(t *testing.T) {
	first, known := make(chan struct{}), new(atomic.Bool)
	tell := sync.OnceFunc(func() { close(first) })
	k := startKfake(t, anyPort, func(k *kfake.Cluster) {
		says(k, func() (int16, string, bool) {
			tell()
			return kerr.UnknownServerError.Code, "", !known.Load()
		})
	})
	b := greet(t, k.ListenAddrs()[0])
	<-first
	b.await("the broker to be up", func() bool { return b.health.State().Up })
	up := b.health.State()
	if !b.MayAuthorize(alone) {
		t.Error("before its first answer the broker counts as one without authorizer")
	}
	known.Store(true)
	b.await("the broker to be asked again", func() bool { return !b.MayAuthorize(alone) })
	if b.health.State() != up {
		t.Errorf("health was %+v, is %+v", up, b.health.State())
	}
}

// A broker that lets lockstep not see its settings tells clients apart.
func TestBrokerHidesItsSettings(t *testing.T) {
	k := startKfake(t, anyPort, func(k *kfake.Cluster) {
		says(k, func() (int16, string, bool) { return kerr.ClusterAuthorizationFailed.Code, "", true })
	})
	b := greet(t, k.ListenAddrs()[0])
	b.await("the refusal to be taken for an authorizer", b.hasAuthorizer)
	if !b.MayAuthorize(alone) {
		t.Error("the broker counts as one without authorizer")
	}
}

// A broker that had no authorizer is open while it is away, and comes back as one
// that has not said what it is.
func TestBrokerReturnsWithAuthorizer(t *testing.T) {
	k := startKfake(t, anyPort, func(*kfake.Cluster) {})
	addr := k.ListenAddrs()[0]
	b := greet(t, addr)
	b.await("the broker to be open", func() bool { return !b.MayAuthorize(alone) })
	k.Close()
	b.await("the broker to be away", func() bool { return !b.health.State().Up })
	if b.MayAuthorize(alone) {
		t.Error("clients are refused while the broker is down, although it had no authorizer")
	}
	var known atomic.Bool
	startKfake(t, addr, func(k *kfake.Cluster) {
		says(k, func() (int16, string, bool) {
			if !known.Load() {
				return kerr.UnknownServerError.Code, "", true
			}
			return 0, "an.Authorizer", true
		})
	})
	if err := b.WaitUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !b.MayAuthorize(alone) {
		t.Error("before its first answer the broker counts as one without authorizer")
	}
	known.Store(true)
	b.await("the authorizer", b.hasAuthorizer)
	if !b.MayAuthorize(alone) {
		t.Error("the broker counts as one without authorizer")
	}
}

// A broker that has never responded counts as having no authorizer only if another one has none, where clients may
// do everything anyway.
func TestBrokerThatNeverAnswered(t *testing.T) {
	b := greet(t, fmt.Sprint("127.0.0.1:", testaddr.Local().FreePort(t)))
	for _, c := range []struct{ with, without, asked bool }{{false, false, true}, {true, false, true}, {true, true, true}, {false, true, false}} {
		if asked := b.MayAuthorize(func() (bool, bool) { return c.with, c.without }); asked != c.asked {
			t.Errorf("%+v: the broker is asked: %t", c, asked)
		}
	}
}

// Clients are offered an API only in the versions that every broker has.
func TestOfferedByAll(t *testing.T) {
	var got [][3]int16
	for _, k := range offeredByAll([][][3]int16{
		{{3, 0, 12}, {0, 3, 11}, {1, 4, 9}, {2, 0, 8}},
		{{0, 0, 9}, {1, 10, 17}, {2, 0, 8}, {3, 1, 13}},
		{{0, 5, 12}, {1, 0, 17}, {3, 0, 12}, {4, 0, 1}},
	}) {
		got = append(got, [3]int16{k.ApiKey, k.MinVersion, k.MaxVersion})
	}
	if want := [][3]int16{{0, 5, 9}, {3, 1, 12}}; !slices.Equal(got, want) {
		t.Errorf("offered %v, want %v", got, want)
	}
	if none := offeredByAll(nil); none != nil {
		t.Errorf("without a broker: %v", none)
	}
}
