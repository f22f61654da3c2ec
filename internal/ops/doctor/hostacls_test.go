package doctor

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

type plantedACLs []kafkawire.ACL

func (plantedACLs) Authorizer(context.Context) (string, error)      { return "StandardAuthorizer", nil }
func (p plantedACLs) ACLs(context.Context) ([]kafkawire.ACL, error) { return p, nil }

func TestAllowedHostStandsInTheWayOfTheMove(t *testing.T) {
	allow := func(principal, host string) kafkawire.ACL {
		return kafkawire.ACL{Principal: principal, Host: host, Name: "orders", Permission: int8(kmsg.ACLPermissionTypeAllow)}
	}
	acls := plantedACLs{allow("User:both", "192.0.2.7"), allow("User:both", "*"), allow("User:local", "127.0.0.1"), allow("User:one", "192.0.2.7")}
	found := runChecks(t.Context(), []Check{hostACLCheck(acls, true)})
	has(t, found[:1], Error, "User:one")
	has(t, found, Warning, "User:both")
	has(t, found, Warning, "User:local")
	if !strings.Contains(found[0].Why, "--allow-host '*'") {
		t.Errorf("the way round is not named: %+v", found[0])
	}
	has(t, runChecks(t.Context(), []Check{hostACLCheck(acls, false)}), Warning, "User:one")
}

func TestLimitForEachAddressCountsAllClients(t *testing.T) {
	b := planted{nodes: map[int32]string{1: "127.0.0.1:19092"}, settings: map[string]string{"max.connections.per.ip": "100"}}
	has(t, b.find(t), Warning, "max.connections.per.ip is 100")
	has(t, runChecks(t.Context(), []Check{settingsAtRestart(b, 8<<20)}), OK, "with the lines of lockstep init")
}
