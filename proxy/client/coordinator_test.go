package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// electedCluster is node 1, which has a coordinator before or after its View says so.
type electedCluster struct {
	proxy.Cluster
	view        watch.Value[*proxy.View]
	coordinator watch.Value[proxy.Coordinator]
	follows     bool
}

func (c *electedCluster) View() *proxy.View                       { return c.view.Get() }
func (c *electedCluster) Changed() (*proxy.View, <-chan struct{}) { return c.view.Changed() }
func (c *electedCluster) Coordinator() proxy.Coordinator          { return c.coordinator.Get() }

func (c *electedCluster) AwaitCoordinator(ctx context.Context) bool {
	if now, changed := c.coordinator.Changed(); now == nil && !c.follows {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return c.Coordinator() != nil
}

func TestRequestWaitsForACoordinatorThatIsAboutToBeReady(t *testing.T) {
	const never, soon, later = time.Hour, 100 * time.Millisecond, 300 * time.Millisecond
	ready := proxy.View{Self: 1, Coordinator: 1, CatalogReady: true}
	for name, tc := range map[string]struct {
		view                 proxy.View
		follows              bool
		begins, shown, waits time.Duration
	}{
		"the View names the former one": {proxy.View{Self: 1, Coordinator: 2, CatalogReady: true}, false, soon, later, later},
		"the View names none":           {proxy.View{Self: 1, Coordinator: -1}, false, soon, later, later},
		"the catalog is behind":         {proxy.View{Self: 1, Coordinator: 1}, false, soon, later, later},
		"the members are not loaded":    {ready, false, later, never, later},
		"nobody is elected":             {proxy.View{Self: 1, Coordinator: -1}, false, never, never, client.ElectionWait},
		"another node leads":            {proxy.View{Self: 1, Coordinator: 2, CatalogReady: true}, true, never, never, 0},
		"the node is cut off":           {proxy.View{Self: 1, Coordinator: -1, Contact: proxy.CutOff}, false, never, never, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &electedCluster{follows: tc.follows}
			c.view.Set(&tc.view)
			defer time.AfterFunc(tc.begins, func() { c.coordinator.Set(struct{ proxy.Coordinator }{}) }).Stop()
			defer time.AfterFunc(tc.shown, func() { c.view.Set(&ready) }).Stop()
			r, begin := &client.Request{Conn: &client.Conn{Context: t.Context(), Cluster: c}}, time.Now()
			if v := r.CoordinatorView(); time.Since(begin) != tc.waits || v != c.View() {
				t.Errorf("%s: %+v after %s, want a wait of %s", name, v, time.Since(begin), tc.waits)
			}
		})
	}
}
