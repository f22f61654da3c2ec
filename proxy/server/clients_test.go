package server

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// wantClients compares the clients' numbers of connections, once the server has noticed the closed ones.
func (f *fixture) wantClients(t *testing.T, when string, connections ...int) {
	t.Helper()
	synctest.Wait()

	got := f.srv.Clients()
	if len(got.Known) != len(connections) {
		t.Fatalf("%s, the clients are %+v, want %d", when, got.Known, len(connections))
	}
	for i, c := range got.Known {
		if c.Connections != connections[i] || c.Host == "" {
			t.Errorf("%s, a client is %+v, want a host and %d connections", when, c, connections[i])
		}
	}
}

func TestNodeThatHasJustOpenedDoesNotKnowItsClients(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		f := newFixtureOn(t, on, nil)
		watch.Pause(t.Context(), proxy.ReconnectWithin-time.Second)
		if f.srv.Clients().HaveStopped() {
			t.Error("a client may still be waiting to reconnect")
		}

		watch.Pause(t.Context(), 2*time.Second)
		if got := f.srv.Clients(); !got.HaveStopped() {
			t.Errorf("the clients are %+v", got)
		}
	})
}

func TestProbeIsNoClient(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		f := newFixtureOn(t, on, nil)
		f.dial()
		tool := f.dial()
		do[*kmsg.ApiVersionsResponse](tool, 0, &kmsg.ApiVersionsRequest{})
		f.wantClients(t, "after a handshake")

		do[*kmsg.MetadataResponse](tool, 1, &kmsg.MetadataRequest{})
		f.wantClients(t, "after Metadata", 1)
		tool.nc.Close()
		f.wantClients(t, "after the tool has hung up")
	})
}

func TestClientBetweenTwoConnectionsIsKnown(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		f := newFixtureOn(t, on, nil)
		consumer := f.dial()
		do[*kmsg.MetadataResponse](consumer, 1, &kmsg.MetadataRequest{})
		do[*kmsg.FetchResponse](consumer, 4, &kmsg.FetchRequest{ReplicaID: -1})
		consumer.nc.Close()
		watch.Pause(t.Context(), proxy.ReconnectWithin-time.Second)
		f.wantClients(t, "after a consumer's connection has ended", 0)
		watch.Pause(t.Context(), time.Second)
		f.wantClients(t, "after the longest backoff")

		do[*kmsg.MetadataResponse](f.dial(), 1, &kmsg.MetadataRequest{})
		f.srv.DisconnectClients(t.Context())
		f.wantClients(t, "after the node has disconnected an idle client", 0)
	})
}

func TestDepartedClientsAreBounded(t *testing.T) {
	recent := recentClients{departed: map[clientName]time.Time{}}
	var last clientName
	for i := range 3 * maxDeparted {
		last = clientName{"host", strconv.Itoa(i)}
		c := new(conn)
		c.clientState.use.Store(&clientUse{name: last, isApplication: true})
		recent.noteEnd(c)
	}

	if _, has := recent.departed[last]; !has || len(recent.departed) > maxDeparted {
		t.Errorf("%d clients are remembered, and the newest is among them: %t", len(recent.departed), has)
	}
}
