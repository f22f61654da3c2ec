package broker

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// A topic that keeps everything is told so to brokers in words that all know.
func TestEmptyPolicy(t *testing.T) {
	got := make(map[string]string)
	for _, s := range new(Admin).topicSettings(map[string]string{"cleanup.policy": "", "retention.ms": "5", "segment.ms": "7"}) {
		got[s.name] = s.values[0]
	}
	if got["cleanup.policy"] != "delete" || got["retention.ms"] != "-1" || got["retention.bytes"] != "-1" || got["segment.ms"] != "7" {
		t.Errorf("%v", got)
	}
}

// A broker that is starting names no broker, not even itself. That is no answer for
// good.
func TestDefaultsOfAStartingBroker(t *testing.T) {
	c, addr := brokertest.New(t)
	a := newAdmin(t, addr)
	c.ControlKey(int16(kmsg.Metadata), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		return kreq.ResponseKind(), nil, true
	})
	if got, err := a.TopicDefaults(brokertest.Context(t)); err == nil || errors.Is(err, ErrMalformed) {
		t.Errorf("%v, %v", got, err)
	}
}
