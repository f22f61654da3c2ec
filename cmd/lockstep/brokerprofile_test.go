package main

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/broker"
)

// With delete.topic.enable=false the doctor cannot clean up, and still has its result.
func TestProfileOfABrokerThatDeletesNothing(t *testing.T) {
	k, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	k.ControlKey(int16(kmsg.DeleteTopics), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		k.KeepControl()
		resp := kreq.ResponseKind().(*kmsg.DeleteTopicsResponse)
		for _, name := range kreq.(*kmsg.DeleteTopicsRequest).TopicNames {
			resp.Topics = append(resp.Topics, kmsg.DeleteTopicsResponseTopic{Topic: &name, ErrorCode: kerr.TopicDeletionDisabled.Code})
		}
		return resp, nil, true
	})
	cfg := broker.Config{BootstrapServer: k.ListenAddrs()[0]}
	own := broker.NewAdmin(cfg)
	defer own.Close()
	p, err := brokerProfile(t.Context(), configs.Config{Admin: configs.Admin{Listen: loopback(0)}}, cfg, own)
	if err != nil || !slices.Contains(p.Limitations, broker.NoDeletion) {
		t.Errorf("%+v, %v", p, err)
	}
}
