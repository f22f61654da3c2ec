package doctor

import (
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/demo/embedded"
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
	p, err := brokerProfile(t.Context(), configs.Config{Admin: configs.Admin{Listen: "127.0.0.1:0"}}, cfg, own)
	if err != nil || !slices.Contains(p.Limitations, broker.NoDeletion) {
		t.Errorf("%+v, %v", p, err)
	}
}

// Before the first start the doctor tests transactions too, unless they are disabled, and leaves no topic.
func TestProfileWithTransactions(t *testing.T) {
	b, err := embedded.Open(embedded.Config{Listen: "127.0.0.1:0", Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	cfg := broker.Config{BootstrapServer: b.Addr()}
	own := broker.NewAdmin(cfg)
	defer own.Close()
	for _, enabled := range []bool{true, false} {
		node := configs.Config{Admin: configs.Admin{Listen: "127.0.0.1:0"}, Transactions: configs.Transactions{Enabled: enabled}}
		p, err := brokerProfile(t.Context(), node, cfg, own)
		if err != nil || p.Transactions != (broker.TransactionSupport{Examined: enabled, Able: enabled}) {
			t.Errorf("enabled %t: %+v, %v", enabled, p, err)
		}
		if left, err := own.Topics(t.Context()); err != nil || len(left) > 0 {
			t.Errorf("enabled %t: topics %+v, %v", enabled, left, err)
		}
	}
}
