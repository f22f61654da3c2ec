//go:build e2e

package harness

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/testcert"
)

// Ask sends a request to one node, as the client.
func Ask[R kmsg.Response](ctx context.Context, cl *kgo.Client, via *Node, req kmsg.Request) (R, error) {
	var none R
	ctx, cancel := context.WithTimeout(ctx, 40*time.Second)
	defer cancel()
	if err := cl.Ping(ctx); err != nil {
		return none, err // the client learns where the nodes are
	}
	resp, err := cl.Broker(via.ID).Request(ctx, req)
	if err != nil {
		return none, err
	}
	return resp.(R), nil
}

// QuotaChange sets a key of an entity: type, name and so on, "" for the default.
func QuotaChange(key string, value float64, parts ...string) kmsg.AlterClientQuotasRequestEntry {
	e := kmsg.NewAlterClientQuotasRequestEntry()
	for i := 0; i < len(parts); i += 2 {
		part := kmsg.NewAlterClientQuotasRequestEntryEntity()
		if part.Type = parts[i]; parts[i+1] != "" {
			part.Name = &parts[i+1]
		}
		e.Entity = append(e.Entity, part)
	}
	op := kmsg.NewAlterClientQuotasRequestEntryOp()
	op.Key, op.Value = key, value
	e.Ops = append(e.Ops, op)
	return e
}

func AlterQuotasAs(ctx context.Context, cl *kgo.Client, via *Node, entries ...kmsg.AlterClientQuotasRequestEntry) error {
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = entries
	resp, err := Ask[*kmsg.AlterClientQuotasResponse](ctx, cl, via, req)
	if err != nil {
		return err
	}
	for _, e := range resp.Entries {
		if err := kerr.ErrorForCode(e.ErrorCode); err != nil {
			return err
		}
	}
	return nil
}

func AllACLs() *kmsg.DescribeACLsRequest {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.SetVersion(3)
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	return req
}

// Operations, resources and patterns by shorter names.
const (
	OpAll, OpRead, OpWrite    = kmsg.ACLOperationAll, kmsg.ACLOperationRead, kmsg.ACLOperationWrite
	OpCreate, OpDelete        = kmsg.ACLOperationCreate, kmsg.ACLOperationDelete
	OpAlter, OpDescribe       = kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe
	OpAlterConfigs            = kmsg.ACLOperationAlterConfigs
	OpDescribeConfigs         = kmsg.ACLOperationDescribeConfigs
	OpIdempotentWrite         = kmsg.ACLOperationIdempotentWrite
	OpClusterAction           = kmsg.ACLOperationClusterAction
	OnTopic, OnGroup          = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup
	OnCluster                 = kmsg.ACLResourceTypeCluster
	OnTransaction             = kmsg.ACLResourceTypeTransactionalId
	TheCluster                = "kafka-cluster"
	LiteralName, PrefixName   = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	AllowACL, DenyACL         = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	OwnName, OtherName        = "own", "other"
	ACLTarget, ACLGone, AUser = "acl-target", "acl-gone", "target"
)

// Secure gives a broker a listener where clients authenticate, each user with its
// name for a password, and an authorizer. Who comes by the other listener may do
// everything.
func Secure(b *Broker, port int, users ...string) {
	var logins strings.Builder
	for _, user := range append([]string{"admin", "writer"}, users...) {
		logins.WriteString(fmt.Sprintf(" user_%[1]s=%[1]q", user))
	}
	b.Settings = []string{
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,CLIENTS://%s", b.Addr(), Loopback(b.ControllerPort), Loopback(port)),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,CLIENTS://%s", b.Addr(), Loopback(port)),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
		"listener.name.clients.sasl.enabled.mechanisms=PLAIN",
		"listener.name.clients.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required" + logins.String() + ";",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:admin",
	}
}

func SendAs(ctx context.Context, cl *kgo.Client, topic, value string) error {
	return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
}

func CreateAs(ctx context.Context, cl *kgo.Client, topic string) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 20_000
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = topic, 1, 3
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// CertificateOf issues what a node shows its peers.
func (n *Node) CertificateOf(t *testing.T, ca *testcert.Cert, changes ...testcert.Change) *testcert.Cert {
	name := fmt.Sprintf("lockstep-node-%d", n.ID)
	return ca.Issue(t, name, append(changes, func(c *x509.Certificate) { c.DNSNames = []string{name} })...)
}

func RaftTLS(cert *testcert.Cert, caFile string) []string {
	return []string{"raft.tls.cert_file=" + cert.CertFile, "raft.tls.key_file=" + cert.KeyFile, "raft.tls.ca_file=" + caFile}
}

const SCRAMSHA256, SCRAMSHA512 = 1, 2

// EncryptionKey is what scram.key_file holds in tests.
const EncryptionKey = "6f1d3c5b7a99e8d7c6b5a4938271605f4e3d2c1b0a19283746556473829100ab"

// KeyFileSetting writes EncryptionKey into a file, and returns the setting that names it.
func KeyFileSetting(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "scram.key")
	WriteSecret(t, file, []byte(EncryptionKey+"\n"))
	return "scram.key_file=" + file
}

func SetUser(name string, mechanism int8, iterations int32) *kmsg.AlterUserSCRAMCredentialsRequest {
	return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: bytes.Repeat([]byte{7}, 32)}}}
}

func WriteSecret(t *testing.T, name string, b []byte) {
	t.Helper()
	if err := os.WriteFile(name+".new", b, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(name+".new", name); err != nil {
		t.Fatal(err)
	}
}
