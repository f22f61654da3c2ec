//go:build e2e

package compat

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"lockstep/e2e/harness"
)

const (
	loginPort = "kafka-1.example:9094"

	zooKeeperSettings = `broker.id=7
log.dirs=/var/lib/kafka
zookeeper.connect=127.0.0.1:2181
zookeeper.connection.timeout.ms=60000
num.partitions=4
offsets.topic.replication.factor=1
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
`
	openSettings = `listeners=PLAINTEXT://:9092
advertised.listeners=PLAINTEXT://kafka-1.example:9092
allow.everyone.if.no.acl.found=true
`
	loginSettings = `listeners=PLAINTEXT://:9092,SASL_PLAINTEXT://:9094
advertised.listeners=PLAINTEXT://kafka-1.example:9092,SASL_PLAINTEXT://kafka-1.example:9094
security.inter.broker.protocol=SASL_PLAINTEXT
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret" user_admin="admin-secret";
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
super.users=User:admin
`
	clientLogin = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=%s\nsasl.jaas.config=org.apache.kafka.common.security.%s required username=%[3]q password=\"%[3]s-secret\";\n"
)

// exchangeRun is a move from a broker with ZooKeeper, and its exchange.
type exchangeRun struct {
	*moveRun
	hosts         map[string]*host
	first         *host
	guide         []pageStep
	forward, back []pageStep
}

// newExchangeRun starts the first broker. It returns nil outside the test's own network.
func newExchangeRun(t *testing.T, version, settings string) *exchangeRun {
	guide, page, dist := guideSteps(t), pageSteps(t, exchangePage), harness.KafkaWithZooKeeper(t, version)
	page[0].lines = slices.Concat(kafkaInstallation(t), page[0].lines)
	_, err := harness.AppJars()
	check(t, err)
	if os.Geteuid() != 0 {
		t.Fatal("the machines have users and mounts of their own, which needs root: sudo make exchange")
	}
	if !harness.InOwnNetwork(t) {
		return nil
	}
	r := &exchangeRun{moveRun: &moveRun{t: t, dir: harness.RunDir(t), seeds: []string{firstBroker}}, guide: guide, forward: page[:len(page)-1], back: page[len(page)-1:]}
	r.hosts = newHosts(t, r.dir, 3)
	r.first = r.hosts[hostName(1)]
	r.first.installWithZooKeeper(dist, zooKeeperSettings+settings)
	r.await("the first broker", func(ctx context.Context) error { // it has started before its controller tells it of itself
		md, err := harness.RawCall[*kmsg.MetadataResponse](ctx, firstBroker, &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{}})
		if err == nil && len(md.Brokers) == 0 {
			err = errors.New("it knows no broker yet")
		}
		return err
	})
	return r
}

// TestExchangeWithZooKeeper is make exchange: the commands of the guide and of the exchange, while an
// application with transactions runs.
func TestExchangeWithZooKeeper(t *testing.T) {
	r := newExchangeRun(t, "3.9.1", openSettings)
	if r == nil {
		return
	}
	r.furnish(nil)
	r.startOrdinary("", "Java")
	r.fill(2)
	r.goesOn("before the move")
	r.move(r.hosts, r.guide)
	r.leaveZooKeeper("exchange")
}

// TestExchangeWithLogins begins with Kafka 2.8. The application is a SCRAM user with ACLs, and the test
// reads as ANONYMOUS. It takes the way back, too.
func TestExchangeWithLogins(t *testing.T) {
	r := newExchangeRun(t, "2.8.2", loginSettings)
	if r == nil {
		return
	}
	r.grantAndFill()
	r.login = []string{loginPort, filepath.Join(r.dir, "shop.properties")}
	check(t, os.WriteFile(r.login[1], fmt.Appendf(nil, clientLogin, "SCRAM-SHA-256", "scram.ScramLoginModule", "shop"), 0o600))
	check(t, os.WriteFile(filepath.Join(r.first.dir, "home/client.properties"), fmt.Appendf(nil, clientLogin, "PLAIN", "plain.PlainLoginModule", "admin"), 0o600))
	r.startOrdinary("", "Java")
	r.goesOn("before the move")

	for _, step := range r.guide[:2] { // as the page says for SASL
		for i, line := range step.lines {
			if strings.HasPrefix(line, "lockstep init ") || line == "sudo lockstep migrate" {
				step.lines[i] += " --command-config client.properties"
			}
		}
	}
	r.afterRestart = func() {
		r.refused("begin", "no other member has a broker")
		r.setPassword("shop")
	}
	r.move(r.hosts, r.guide)
	r.run(r.forward, "exchange")
	r.run(r.back, "back")
	r.first.run("sudo lockstep verify")
	r.leaveZooKeeper("again")
	for _, addr := range []string{firstBroker, survivor} {
		resp, err := harness.RawCall[*kmsg.DeleteTopicsResponse](t.Context(), addr, &kmsg.DeleteTopicsRequest{Version: 3, TimeoutMillis: 10_000, TopicNames: []string{"empty"}})
		check(t, err)
		if resp.Topics[0].ErrorCode != kerr.TopicAuthorizationFailed.Code {
			t.Errorf("ANONYMOUS may only read, and deleting a topic at %s gives %v", addr, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
		}
	}
}

func (r *exchangeRun) run(steps []pageStep, phase string) {
	for _, step := range steps {
		for _, line := range step.lines {
			r.first.run(line)
		}
	}
	r.goesOn(phase)
}

// refused wants exit code 1 and that reason of a step of the exchange.
func (r *exchangeRun) refused(step, reason string) {
	r.first.run(fmt.Sprintf(`said=$(sudo lockstep exchange %s 2>&1) && code=0 || code=$?; echo "$said"; [ $code = 1 ]; echo "$said" | grep -q '%s'`, step, reason))
}

// leaveZooKeeper exchanges the first broker, and judges the whole run after the loss of another machine.
func (r *exchangeRun) leaveZooKeeper(phase string) {
	t, settings := r.t, r.oldFiles("etc/kafka")
	r.first.run("sudo lockstep exchange begin")
	r.refused("finish", "the old broker still runs")
	last := len(r.forward) - 1
	for _, line := range slices.Concat(r.forward[0].lines, r.forward[last].lines[:1]) {
		r.first.run(line)
	}
	data := r.oldFiles("var/lib/kafka")
	r.run([]pageStep{{lines: append(slices.Clone(r.forward[last].lines[1:]), "systemctl stop zookeeper")}}, phase)
	r.first.run("sudo lockstep status --wait 2m && sudo lockstep verify")
	for name, h := range r.hosts {
		log, err := os.ReadFile(filepath.Join(h.dir, "var/log/lockstep-kafka/server.log"))
		check(t, err)
		if h.units["kafka"] != nil || h.units["lockstep-kafka"].Exited() || !strings.Contains(string(log), "Kafka version: "+harness.Kafka(t).Version) {
			t.Errorf("%s does not run Kafka %s alone", name, harness.Kafka(t).Version)
		}
	}
	r.hosts[hostName(3)].kill()
	r.goesOn("kill")
	r.judgeApplications()
	r.judgeOldData()
	if len(data) == 0 || !maps.Equal(data, r.oldFiles("var/lib/kafka")) || !maps.Equal(settings, r.oldFiles("etc/kafka")) {
		t.Error("the old broker's files have changed")
	}
}

// oldFiles returns the size and the time of each file in a directory of the first machine.
func (r *exchangeRun) oldFiles(dir string) map[string]string {
	files := map[string]string{}
	check(r.t, filepath.Walk(filepath.Join(r.first.dir, dir), func(path string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			files[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	}))
	return files
}

// asAdmin repeats a request of the super user until it succeeds: a broker that has just started refuses some.
func (r *exchangeRun) asAdmin(req kmsg.Request, code func(kmsg.Response) int16) {
	cl, err := kgo.NewClient(append(harness.ClientOpts([]string{loginPort}), kgo.SASL(plain.Auth{User: "admin", Pass: "admin-secret"}.AsMechanism()))...)
	check(r.t, err)
	defer cl.Close()
	r.await(kmsg.NameForKey(req.Key()), func(ctx context.Context) error {
		resp, err := cl.Request(ctx, req)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(code(resp))
	})
}

func (r *exchangeRun) setPassword(user string) {
	salt := []byte("salt of " + user)
	salted, err := pbkdf2.Key(sha256.New, user+"-secret", salt, 4096, sha256.Size)
	check(r.t, err)
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: user, Mechanism: 1, Iterations: 4096, Salt: salt, SaltedPassword: salted}}
	r.asAdmin(req, func(resp kmsg.Response) int16 {
		return resp.(*kmsg.AlterUserSCRAMCredentialsResponse).Results[0].ErrorCode
	})
}

// grantAndFill lets ANONYMOUS write the old data, and then only read.
func (r *exchangeRun) grantAndFill() {
	create := kmsg.NewPtrCreateACLsRequest()
	allow := func(user string, op kmsg.ACLOperation, kind kmsg.ACLResourceType, names ...string) {
		for _, name := range names {
			create.Creations = append(create.Creations, kmsg.CreateACLsRequestCreation{ResourceType: kind, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
				Principal: "User:" + user, Host: "*", Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow})
		}
	}
	allow("shop", kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "orders", "payments")
	allow("shop", kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "orders")
	allow("shop", kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, "Java")
	allow("shop", kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId, "Java")
	allow("ANONYMOUS", kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "*")
	allow("ANONYMOUS", kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic, "*")
	allow("ANONYMOUS", kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, "*")
	allow("ANONYMOUS", kmsg.ACLOperationAll, kmsg.ACLResourceTypeTransactionalId, "*")
	allow("ANONYMOUS", kmsg.ACLOperationAll, kmsg.ACLResourceTypeTopic, "*")
	r.asAdmin(create, func(resp kmsg.Response) (code int16) {
		for _, result := range resp.(*kmsg.CreateACLsResponse).Results {
			code = max(code, result.ErrorCode)
		}
		return code
	})
	r.setPassword("shop")
	r.furnish(nil)
	r.fill(16)
	revoke := kmsg.NewPtrDeleteACLsRequest()
	revoke.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Principal: new("User:ANONYMOUS"), Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAny}}
	r.asAdmin(revoke, func(resp kmsg.Response) int16 { return resp.(*kmsg.DeleteACLsResponse).Results[0].ErrorCode })
}
