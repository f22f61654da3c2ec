package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// redirected asks something that only the broker can judge, while it is down: the
// connection ends without a response.
func (f *fixture) redirected(req kmsg.Request) {
	f.t.Helper()
	c := f.dial()
	c.send(req)
	c.closed()
}

// TestAlterConfigsWithoutBroker: clients treat NOT_CONTROLLER as final, so they get no
// response, and ask another node.
func TestAlterConfigsWithoutBroker(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.broker.Close()
	incremental := alterOf(setOp("orders", "retention.ms", "1000"))
	incremental.SetVersion(1)
	f.redirected(incremental)
	whole := kmsg.NewPtrAlterConfigsRequest()
	whole.SetVersion(1)
	res := kmsg.NewAlterConfigsRequestResource()
	res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeTopic, "orders"
	whole.Resources = append(whole.Resources, res)
	f.redirected(whole)
	if config := f.cluster.View().Topics.Named("orders").Config; len(config) != 0 {
		t.Errorf("the settings are %v", config)
	}
}
