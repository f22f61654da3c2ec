package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// Every leave restores verification, also on a broker that never had transactions.
func TestNothingToRestoreOnABrokerThatHidesItsSettings(t *testing.T) {
	for refusal, fails := range map[*kerr.Error]bool{kerr.ClusterAuthorizationFailed: false, kerr.UnknownServerError: true} {
		cluster, addr := brokertest.New(t)
		cluster.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			asked := req.(*kmsg.DescribeConfigsRequest).Resources[0]
			resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
			resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName,
				ErrorCode: refusal.Code}}
			return resp, nil, true
		})

		if err := newAdmin(t, addr).RestoreVerification(brokertest.Context(t)); (err != nil) != fails {
			t.Errorf("after %s: %v", refusal.Message, err)
		}
	}
}
