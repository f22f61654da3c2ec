package groupapi

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// electingCluster has lost node 1.
type electingCluster struct {
	proxy.Cluster
	view watch.Value[*proxy.View]
}

func (c *electingCluster) View() *proxy.View                       { return c.view.Get() }
func (c *electingCluster) Changed() (*proxy.View, <-chan struct{}) { return c.view.Changed() }
func (c *electingCluster) Gone(node int32) bool                    { return node == 1 }

func (c *electingCluster) elect(node int32) {
	listeners := map[string]proxy.Endpoint{"": {Host: "localhost", Port: 9092}}
	c.view.Set(&proxy.View{CatalogReady: true, Coordinator: node,
		Nodes: []proxy.Node{{ID: 1, Alive: true, Listeners: listeners}, {ID: 2, Alive: true, Listeners: listeners}}})
}

func TestFindCoordinatorWaitsForAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(electingCluster)
		find := func(node int32, code int16, after time.Duration) {
			t.Helper()
			r := &client.Request{Conn: &client.Conn{Context: t.Context(), Cluster: c}}
			begin := time.Now()
			resp, err := findCoordinators(r, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
			if got := resp.(*kmsg.FindCoordinatorResponse); err != nil || got.NodeID != node || got.ErrorCode != code || time.Since(begin) != after {
				t.Errorf("%+v, %v after %s; want node %d, code %d after %s", got, err, time.Since(begin), node, code, after)
			}
		}
		c.elect(1)
		find(-1, kerr.CoordinatorNotAvailable.Code, client.ElectionWait)
		time.AfterFunc(client.ElectionWait/3, func() { c.elect(-1) })
		time.AfterFunc(client.ElectionWait/2, func() { c.elect(2) })
		find(2, 0, client.ElectionWait/2)
		find(2, 0, 0)
	})
}
