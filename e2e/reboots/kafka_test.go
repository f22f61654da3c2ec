//go:build e2e

package reboots

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"software.sslmate.com/src/go-pkcs12"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

const (
	brokerConfig = "/etc/kafka/server.properties"

	// newKafka is the release for the machines that join.
	newKafka = "/opt/kafka-4"

	// quickSettings shorten a start of the broker, and change nothing that the commands look at.
	quickSettings = `offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
`
	zooKeeperSettings = `broker.id=7
listeners=PLAINTEXT://:9092
advertised.listeners=PLAINTEXT://kafka-1.example:9092
log.dirs=/var/lib/kafka
zookeeper.connect=127.0.0.1:2181
zookeeper.connection.timeout.ms=60000
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
`
	adminLogin     = `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret"`
	secureSettings = `process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
controller.listener.names=CONTROLLER
listeners=SASL_SSL://:9092,CONTROLLER://localhost:9093
advertised.listeners=SASL_SSL://kafka-1.example:9092,CONTROLLER://localhost:9093
listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT
log.dirs=/var/lib/kafka
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1

# Applications log in with SCRAM, and the broker and its operator with PLAIN.
security.inter.broker.protocol=SASL_SSL
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config=` + adminLogin + ` user_admin="admin-secret";
listener.name.sasl_ssl.plain.sasl.jaas.config=` + adminLogin + ` \
  user_admin="admin-secret";
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
ssl.keystore.type=PKCS12
ssl.keystore.location=/etc/kafka/broker.p12
ssl.keystore.password=changeit
ssl.truststore.type=PEM
ssl.truststore.location=/etc/kafka/ca.pem
`
	clientSettings = "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=%s\nsasl.mechanism=%s\nsasl.jaas.config=%s;\n"
)

// kafkaScripts stand in for those of Apache's archive, because Maven provides only the jars.
var kafkaScripts = map[string]string{
	"kafka-server-start.sh":     "kafka.Kafka",
	"kafka-storage.sh":          "kafka.tools.StorageTool",
	"kafka-configs.sh":          "kafka.admin.ConfigCommand",
	"kafka-topics.sh":           "org.apache.kafka.tools.TopicCommand",
	"kafka-console-producer.sh": "org.apache.kafka.tools.ConsoleProducer",
	"kafka-console-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleConsumer",
	"kafka-consumer-groups.sh":  "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
	"zookeeper-server-start.sh": "org.apache.zookeeper.server.ZooKeeperServerMain",
}

// unpackKafka puts a release at home. The jars keep the host's path, because the archive of classes that halves
// the time of a start is valid only for that path.
func (m *machine) unpackKafka(dist *harness.KafkaDist, home string) {
	java, err := filepath.EvalSymlinks(dist.Java)
	check(m.t, err)
	logging := home + "/config/" + filepath.Base(dist.Conf)
	m.write(logging, readFile(m.t, dist.Conf), 0o644)

	flags := strings.ReplaceAll(strings.Join(dist.JVMFlags(400, "${LOG_DIR:-/tmp}/server.log"), `" "`), dist.Conf, logging)
	for name, class := range kafkaScripts {
		script := fmt.Sprintf("#!/bin/sh\nexec %s -Dlog4j.configuration=file:%s \"%s\" %s \"$@\"\n", java, logging, flags, class)
		m.write(home+"/bin/"+name, script, 0o755)
	}

	check(m.t, os.Symlink(dist.Libs, m.path(home+"/libs")))
	if jars := filepath.Dir(dist.Libs); !slices.Contains(m.shared, jars) {
		m.shared = append(m.shared, jars)
	}
}

// installBroker boots the first machine, and starts its broker as the unit kafka.
func (s *site) installBroker(o options) {
	m, dist := s.first, harness.Kafka(s.t)
	settings := strings.ReplaceAll(readFile(s.t, "testdata/server.properties"), "{host}", m.name+".example")
	prepare := "setpriv --reuid kafka --regid kafka --clear-groups /opt/kafka/bin/kafka-storage.sh format --standalone -t RebootsBrokerNumber01A -c " + brokerConfig

	switch {
	case o.secure:
		settings = secureSettings
		s.issueCertificate()
	case o.zooKeeper:
		dist, settings, prepare = harness.KafkaWithZooKeeper(s.t, zooKeeperRelease), zooKeeperSettings, "systemctl enable --now zookeeper"
		m.write("/etc/systemd/system/zookeeper.service", readFile(s.t, "reboots/testdata/zookeeper.service"), 0o644)
		m.write("/etc/kafka/zookeeper.properties", "dataDir=/var/lib/zookeeper\nclientPort=2181\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n", 0o644)
	}

	m.unpackKafka(dist, "/opt/kafka")
	m.write(brokerConfig, settings+quickSettings, 0o640)
	m.write("/etc/systemd/system/kafka.service", readFile(s.t, "reboots/testdata/kafka.service"), 0o644)
	m.write("/etc/sysusers.d/kafka.conf", "u kafka - Kafka /var/lib/kafka\n", 0o644)
	m.boot()
	m.run("chgrp kafka /etc/kafka/*; install -d -o kafka -g kafka /var/lib/kafka; " + prepare + "; systemctl enable --now kafka")
}

// issueCertificate gives the broker a certificate that is valid for all machines, and the operator a login.
func (s *site) issueCertificate() {
	s.ca = testcert.NewCA(s.t, "company")
	cert := s.ca.Issue(s.t, "kafka", func(c *x509.Certificate) {
		c.DNSNames = s.names()
		c.IPAddresses = nil
	})
	store, err := pkcs12.Modern.Encode(cert.PrivateKey, cert.Leaf, []*x509.Certificate{s.ca.Leaf}, "changeit")
	check(s.t, err)

	s.first.write("/etc/kafka/broker.p12", string(store), 0o640)
	s.first.write("/etc/kafka/ca.pem", readFile(s.t, s.ca.CertFile), 0o644)
	s.first.write("/root/client.properties", fmt.Sprintf(clientSettings, "/etc/kafka/ca.pem", "PLAIN", adminLogin), 0o600)
	s.login = " --command-config client.properties"
}

// as returns the options of a client of that user. Without logins, the user does not matter.
func (s *site) as(user string) []kgo.Opt {
	opts := append(harness.ClientOpts([]string{bootstrap}), kgo.AlwaysRetryEOF())
	if s.ca == nil {
		return opts
	}

	mechanism := scram.Auth{User: user, Pass: user + "-secret"}.AsSha256Mechanism()
	if user == admin {
		mechanism = plain.Auth{User: user, Pass: user + "-secret"}.AsMechanism()
	}
	return append(opts, kgo.DialTLSConfig(&tls.Config{RootCAs: s.ca.Pool()}), kgo.SASL(mechanism))
}

// javaLogin writes the properties with which a Java application logs in as the user shop.
func (s *site) javaLogin() (file string) {
	const login = `org.apache.kafka.common.security.scram.ScramLoginModule required username="shop" password="shop-secret"`
	file = filepath.Join(s.dir, "shop.properties")
	harness.WriteSecret(s.t, file, fmt.Appendf(nil, clientSettings, s.ca.CertFile, "SCRAM-SHA-256", login))
	return file
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	check(t, err)
	return string(text)
}
