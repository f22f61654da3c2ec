//go:build e2e

package following

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// TestFollowerWithLoginsAndAnAuthorizer has TLS and SASL on the controller and between the brokers. The leader is no super user.
func TestFollowerWithLoginsAndAnAuthorizer(t *testing.T) {
	eachRelease(t, func(s *scene) {
		s.secure()
		s.must(s.broker.Format(s.t.Context()))
		s.startBroker()
		if _, err := s.register(); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			s.t.Fatalf("a registration without an ACL: %v", err)
		}

		acl := kmsg.CreateACLsRequestCreation{ResourceType: harness.OnCluster, ResourceName: harness.TheCluster, ResourcePatternType: harness.LiteralName,
			Principal: "User:node", Host: "*", Operation: harness.OpClusterAction, PermissionType: harness.AllowACL}
		created := s.ask[*kmsg.CreateACLsResponse](&kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{acl}})
		s.succeed("allow CLUSTER_ACTION", created.Results[0].ErrorCode)
		s.await("a registration with the ACL", patience, func() error {
			_, err := s.register()
			return err
		})

		s.startLeader()
		t := s.create("orders", 1)
		s.writeAt(t, 0, far)
		s.awaitRecords(t, 0, far)

		// The leader has only the listener between brokers.
		if err := s.lists(leaderID); !errors.Is(err, errNotListed) {
			s.t.Errorf("the clients' listener shows the leader: %v", err)
		}
		if p := s.describe(t)[0]; p.ErrorCode == 0 {
			s.t.Errorf("the clients' listener shows a partition with a leader: %+v", p)
		}
		s.stopLeader()
		s.awaitAlone(t, 0, far)
	})
}

// secure leaves the listener PLAINTEXT to the test, which may do everything there.
func (s *scene) secure() {
	ca := testcert.NewCA(s.t, "ca")
	s.leaderListener = "BROKERS"
	s.leader.login = plainLogin("kafka")
	s.serverTLS = &tls.Config{Certificates: []tls.Certificate{ca.Issue(s.t, "leader").Certificate}}
	s.clientTLS = &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"}
	s.login = plainLogin("node")

	own := ca.Issue(s.t, "broker")
	key, err := os.ReadFile(own.KeyFile)
	s.must(err)
	cert, err := os.ReadFile(own.CertFile)
	s.must(err)
	keystore := filepath.Join(s.t.TempDir(), "broker.pem")
	harness.WriteSecret(s.t, keystore, append(key, cert...))

	const jaas = `.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required ` +
		`username="kafka" password="kafka-password" user_kafka="kafka-password" user_node="node-password";`
	advertised := fmt.Sprintf("PLAINTEXT://%s,BROKERS://%s", s.broker.Addr(), harness.Loopback(harness.FreePort(s.t)))
	s.broker.Settings = append(s.broker.Settings,
		"listeners="+advertised+",CONTROLLER://"+harness.Loopback(s.broker.ControllerPort),
		"advertised.listeners="+advertised,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKERS:SASL_SSL,CONTROLLER:SASL_SSL",
		"inter.broker.listener.name=BROKERS",
		"sasl.enabled.mechanisms=PLAIN",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.mechanism.controller.protocol=PLAIN",
		"listener.name.brokers"+jaas,
		"listener.name.controller"+jaas,
		"ssl.keystore.type=PEM",
		"ssl.keystore.location="+keystore,
		"ssl.truststore.type=PEM",
		"ssl.truststore.location="+ca.CertFile,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:kafka")
}
