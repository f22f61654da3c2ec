package node

import (
	"reflect"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

func TestAuthorizerSettingsAreAnnouncedWithoutValues(t *testing.T) {
	k := startKfake(t, anyPort, func(k *kfake.Cluster) {
		k.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
			k.KeepControl()
			asked := req.(*kmsg.DescribeConfigsRequest).Resources[0]
			return &kmsg.DescribeConfigsResponse{Version: req.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{{
				ResourceType: asked.ResourceType, ResourceName: asked.ResourceName, Configs: []kmsg.DescribeConfigsResponseResourceConfig{
					{Name: "authorizer.class.name", Value: new("StandardAuthorizer"), Source: kmsg.ConfigSourceStaticBrokerConfig},
					{Name: "allow.everyone.if.no.acl.found", IsSensitive: true, Source: kmsg.ConfigSourceStaticBrokerConfig},
				}}}}, nil, asked.ResourceType == kmsg.ConfigResourceTypeBroker
		})
	})
	b := opened(t, newLocalBroker(broker.Config{BootstrapServer: k.ListenAddrs()[0], Logger: hclog.NewNullLogger()}))

	b.await("the settings", func() bool { return b.Report().AuthorizerSettings != nil })
	want := map[string]bool{"allow.everyone.if.no.acl.found": true, "super.users": false}
	if got := b.Report().AuthorizerSettings; !reflect.DeepEqual(got, want) {
		t.Errorf("%v", got)
	}
}

// Of two brokers that name no authorizer, one may still keep ACLs. Either answer ends with its broker.
func TestBrokerThatNamesNoAuthorizer(t *testing.T) {
	for code, want := range map[int16]*bool{kerr.SecurityDisabled.Code: new(false), 0: nil} {
		k := startKfake(t, anyPort, func(k *kfake.Cluster) {
			k.ControlKey(int16(kmsg.DescribeACLs), func(req kmsg.Request) (kmsg.Response, error, bool) {
				k.KeepControl()
				return &kmsg.DescribeACLsResponse{Version: req.GetVersion(), ErrorCode: code}, nil, true
			})
		})
		local := newLocalBroker(broker.Config{BootstrapServer: k.ListenAddrs()[0], Logger: hclog.NewNullLogger()})
		local.auth.knowsPrincipals = true
		b := opened(t, local)

		b.await("an answer", func() bool { return b.auth.authorizer.Get().Run != nil })
		answer := b.auth.authorizer.Get()
		if !reflect.DeepEqual(answer.Has, want) || watch.Closed(answer.Run) {
			t.Errorf("DescribeAcls has the code %d, and the answer is %+v", code, answer)
		}

		k.Close()
		b.await("the answer's end", func() bool { return watch.Closed(answer.Run) })
	}
}
