package broker

import (
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/testkit/brokertest"
)

func TestLargeTopicsAreMadeInSteps(t *testing.T) {
	c, addr := brokertest.New(t)
	var mu sync.Mutex
	var asked []int32
	c.Control(func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		mu.Lock()
		defer mu.Unlock()
		switch req := kreq.(type) {
		case *kmsg.CreateTopicsRequest:
			asked = append(asked, req.Topics[0].NumPartitions)
		case *kmsg.CreatePartitionsRequest:
			asked = append(asked, req.Topics[0].Count)
		}
		return nil, nil, false
	})
	a := newAdmin(t, addr)
	if info, err := a.CreateTopic(brokertest.Context(t), "large", 70, nil); err != nil || info.Partitions != 70 || !info.Ready {
		t.Fatalf("%+v, %v", info, err)
	}
	if err := a.ExtendTopic(brokertest.Context(t), "large", 110); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if want := []int32{32, 64, 70, 102, 110}; !slices.Equal(asked, want) {
		t.Errorf("the broker is asked for %v partitions, want %v", asked, want)
	}
}

func TestLargeTopicOnABrokerThatAddsNoPartitions(t *testing.T) {
	offered := kversion.V4_0_0()
	offered.SetMaxKeyVersion(int16(kmsg.CreatePartitions), -1)
	_, addr := brokertest.New(t, kfake.MaxVersions(offered))
	if info, err := newAdmin(t, addr).CreateTopic(brokertest.Context(t), "large", 70, nil); err != nil || info.Partitions != 70 {
		t.Errorf("%+v, %v", info, err)
	}
}
