package node

import (
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/brokertest"
)

func TestProbesForLimitationsDoNotMeet(t *testing.T) {
	c, addr := brokertest.New(t)
	creations := make(chan struct{}, 100)
	c.ControlKey(int16(kmsg.CreateTopics), func(kmsg.Request) (kmsg.Response, error, bool) {
		creations <- struct{}{}
		return nil, nil, false
	})

	b := newLocalBroker(broker.Config{BootstrapServer: addr, Logger: hclog.NewNullLogger()})
	defer b.Admin.Close()
	b.profile.Set(new(broker.Profile))

	var probes sync.WaitGroup
	turn := make(chan struct{}, 1)
	for range 4 {
		probes.Go(func() { b.findLimitations(t.Context(), turn) })
	}
	probes.Wait()

	if found := b.limitations.Get(); found == nil || len(found) > 0 || len(creations) != 1 {
		t.Errorf("%d creations of the topic found %v, want one and no limitation", len(creations), found)
	}
}
