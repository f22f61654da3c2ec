package doctor

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/kafkawire"
)

type fakeACLs []kafkawire.ACL

func (fakeACLs) Authorizer(context.Context) (string, error)      { return "StandardAuthorizer", nil }
func (p fakeACLs) ACLs(context.Context) ([]kafkawire.ACL, error) { return p, nil }

func TestAllowACLForOneHostBlocksTheMigration(t *testing.T) {
	allow := func(principal, host string) kafkawire.ACL {
		return kafkawire.ACL{Principal: principal, Host: host, Name: "orders", Permission: int8(kmsg.ACLPermissionTypeAllow)}
	}
	acls := fakeACLs{allow("User:both", "192.0.2.7"), allow("User:both", "*"), allow("User:local", "127.0.0.1"), allow("User:one", "192.0.2.7")}
	found := runChecks(t.Context(), []Check{hostACLCheck(acls, configs.Broker{}, true)})
	has(t, found[:1], Error, "User:one")
	has(t, found, Warning, "User:both")
	has(t, found, Warning, "User:local")
	if !strings.Contains(found[0].Why, "--allow-host '*'") {
		t.Errorf("the workaround is not named: %+v", found[0])
	}
	has(t, runChecks(t.Context(), []Check{hostACLCheck(acls, configs.Broker{}, false)}), Warning, "User:one")
}

func TestDeniedHostBehindTheRelay(t *testing.T) {
	check := func(op kmsg.ACLOperation, b configs.Broker) []Finding {
		acls := fakeACLs{{Principal: "User:a", Host: "192.0.2.7", Operation: int8(op), Permission: int8(kmsg.ACLPermissionTypeDeny)}}
		return runChecks(t.Context(), []Check{hostACLCheck(acls, b, false)})
	}
	compose := configs.Broker{BootstrapServer: container.BrokerHost + ":19092"}

	has(t, check(kmsg.ACLOperationAll, configs.Broker{BootstrapServer: "127.0.0.1:19092"}), OK, "the node enforces")
	has(t, check(kmsg.ACLOperationAll, configs.Broker{BootstrapServer: "kafka:19092", ForwardClients: configs.ForwardLocal}), Warning, "relay")
	has(t, check(kmsg.ACLOperationAll, compose), Warning, "does not deny DESCRIBE")
	has(t, check(kmsg.ACLOperationWrite, compose), OK, "for every host")
}

func TestLimitForEachAddressCountsAllClients(t *testing.T) {
	b := fakeBroker{nodes: map[int32]string{1: "127.0.0.1:19092"}, settings: map[string]string{"max.connections.per.ip": "100"}}
	has(t, b.find(t), Warning, "max.connections.per.ip is 100")
	has(t, runChecks(t.Context(), []Check{settingsAtRestartCheck(b, 8<<20)}), OK, "once the settings of lockstep init are applied")
}
