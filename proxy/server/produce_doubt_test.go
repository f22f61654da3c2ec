package server

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// doubtingCluster leads, and is not sure of it, as after a moment without CPU.
type doubtingCluster struct{ *fakeCluster }

func (c doubtingCluster) View() *proxy.View {
	v := *c.fakeCluster.View()
	for _, topic := range v.Topics.All() {
		doubtful := *topic
		doubtful.Partitions = slices.Clone(topic.Partitions)
		for i := range doubtful.Partitions {
			doubtful.Partitions[i].Leader = -1
		}
		v.Topics.Put(&doubtful)
	}
	return &v
}

// TestProduceWhileInDoubt: a node that is not sure that it leads still proposes. If it refused one
// of several pipelined requests, that one's records would come after the next one's.
func TestProduceWhileInDoubt(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	srv, err := New(f.srv.cfg, doubtingCluster{f.cluster}, f.producer)
	if err != nil {
		t.Fatal(err)
	}
	if err := srv.Listen(); err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve() }()
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Error(err)
		}
	})
	f.addr = srv.Addrs()[0].String()
	got := produced(do[*kmsg.ProduceResponse](f.dial(), 9, produceTo("orders", 0, batchOf("a"))))
	if p := got[partitionKey{"orders", 0}]; p.ErrorCode != 0 {
		t.Errorf("code %d", p.ErrorCode)
	}
}
