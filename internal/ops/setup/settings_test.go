package setup

import (
	"crypto/x509"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"software.sslmate.com/src/go-pkcs12"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/testkit/testcert"
)

const providers = `config.providers=file,env
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
`

func (s *site) says(want ...string) {
	s.t.Helper()
	_, notes, _ := strings.Cut(s.steps, "Take care:")
	for _, text := range want {
		if !strings.Contains(notes, text) {
			s.t.Errorf("the notes lack %q:%s", text, notes)
		}
	}
}

func TestControllerIsNoBroker(t *testing.T) {
	wantError(t, newSite(t, "process.roles=controller\nlisteners=CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER").try(), "of a controller")
}

func TestAdvertisedAddressIsKeptOrNamed(t *testing.T) {
	for advertised, want := range map[string]string{
		"localhost:29092": "as localhost:29092, and node 1 will advertise kafka-1.example:9092", "127.0.0.1:9092": "as 127.0.0.1:9092", ":29092": "as :29092",
		"Public.Example:443": "", "kafka-1.example:9092": "", ":9092": "",
	} {
		s := newSite(t, plainBroker+"advertised.listeners=PLAINTEXT://"+advertised).create()
		s.says(want)
		if strings.Contains(s.steps, "will advertise") != (want != "") {
			t.Errorf("%s:\n%s", advertised, s.steps)
		}
	}
}

func TestSecretsStayReferences(t *testing.T) {
	dir, own := t.TempDir(), testcert.NewCA(t, "company").Issue(t, "broker", func(c *x509.Certificate) { c.DNSNames = []string{"*.example"} })
	store := write(t, filepath.Join(dir, "store.p12"), string(must(pkcs12.Modern.Encode(own.PrivateKey, own.Leaf, nil, "open-sesame"))))
	secrets := write(t, filepath.Join(dir, "secrets"), "store=open-sesame\nalice=alices-secret\nadmins=User:admin\n")
	t.Setenv("SETUP_PORT", "9094")
	t.Setenv("SETUP_HOURS", "48")
	file := providers + strings.ReplaceAll(`listeners=SASL_SSL://:${env:SETUP_PORT}
log.retention.hours=${env:SETUP_HOURS}
ssl.keystore.location=`+store+`
ssl.keystore.password=${file:SECRETS:store}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=${file:SECRETS:admins}
listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_alice="${file:SECRETS:alice}";
`, "SECRETS", secrets)
	s := newSite(t, file).create()
	for path, text := range contents(s.Dir) {
		if strings.Contains(text, "open-sesame") || strings.Contains(text, "alices-secret") {
			t.Errorf("%s has a secret of the provider", path)
		}
	}
	wantLines(t, s.lines(2), providers+"log.retention.hours=48\nsuper.users=${file:"+secrets+":admins};User:"+s.config(2).Broker.SASL.Username)
	wantText(t, "9094 true", s.config(2).Listeners[0].Port, exists(s.file(2, listenerKey)))
	s.says("${file:" + secrets + ":alice}")
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}))

	if err := os.Remove(secrets); err != nil {
		t.Fatal(err)
	}
	newSite(t, file).create().says("certificate is not copied: ssl.keystore.password: the config provider's")
}

func TestMissingValuesOfProviders(t *testing.T) {
	for _, key := range []string{"listeners", "advertised.listeners", "message.max.bytes", "listener.name.ssl.ssl.client.auth"} {
		wantError(t, newSite(t, plainBroker+providers+key+"=${env:SETUP_UNSET}").try(), key+": the config provider's ${env:SETUP_UNSET}")
	}
	s := newSite(t, plainBroker+providers+"log.dirs=${env:SETUP_UNSET}\nnum.partitions=${env:SETUP_UNSET}").create()
	wantLines(t, s.lines(2), providers+"num.partitions=${env:SETUP_UNSET}")
}

func TestRunningBrokerTellsWhatTheFileCannot(t *testing.T) {
	s := newSite(t, "")
	s.Names = []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
	s.Source = secureBroker(t,
		kmsg.DescribeConfigsResponseResourceConfig{Name: "advertised.listeners", Value: new("SASL_SSL://localhost:443"), Source: kmsg.ConfigSourceStaticBrokerConfig},
		kmsg.DescribeConfigsResponseResourceConfig{Name: "max.connections.per.ip", Value: new("5"), Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig})
	write(t, s.Source.File, providers+"advertised.listeners=${env:SETUP_UNSET}\n"+string(must(os.ReadFile(s.Source.File))))
	t.Setenv("SETUP_PASSWORD", "admin-secret")
	write(t, s.Source.CommandConfig, providers+strings.Replace(string(must(os.ReadFile(s.Source.CommandConfig))), "admin-secret", "${env:SETUP_PASSWORD}", 1))
	wantError(t, s.try(), "--give-up max.connections.per.ip")
	s.givingUp(perAddress).create().says("max.connections.per.ip is a dynamic config")
	wantText(t, "[SASL_SSL://localhost:443]", s.config(1).AdvertisedListeners)
}

func TestLimitsMoveToTheNodes(t *testing.T) {
	s := newSite(t, plainBroker+"max.connections=500\nmax.connections.per.ip=100\nsocket.request.max.bytes=60000000\nmessage.max.bytes=50000000\n"+
		"group.consumer.session.timeout.ms=10000\ngroup.consumer.min.session.timeout.ms=10000\nnum.io.threads=3\nvendor.feature=on").givingUp(perAddress).create()
	for id := range int32(3) {
		wantLines(t, s.lines(id+1), "max.connections=2147483647\nmax.connections.per.ip=2147483647\nsocket.request.max.bytes=104857600")
		c := s.config(id + 1)
		wantText(t, "500 60000000 30MiB", c.Limits.MaxConnections, c.Limits.MaxFrameBytes, c.LargestBatch())
	}
	wantLines(t, s.lines(2), "group.consumer.min.session.timeout.ms=10000\nnum.io.threads=\nvendor.feature=")
	s.says("max.connections.per.ip: ", "message.max.bytes: ", "vendor.feature: ")
}

// The settings need no file, and their providers need not read this machine.
func TestSettingsFromElsewhere(t *testing.T) {
	written := kafkaconf.Collect(must(kafkaconf.Parse([]byte(plainBroker + providers + "num.partitions=${env:PARTITIONS}"))))
	s := newSite(t, "")
	must(Create(*s.Options, must(newBroker(written, kafkaconf.ProviderInputs{LookupEnv: func(string) (string, bool) { return "7", true }}))))
	wantLines(t, s.lines(2), "num.partitions=7\nconfig.providers=")
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	const file = "# One broker\n" + plainBroker + "num.partitions=12\nmax.connections.per.ip=9\nsocket.send.buffer.bytes=102400\nshare.coordinator.state.topic.min.isr=1\n"
	result := func(text string) (kafkaconf.Properties, string) {
		s := newSite(t, text).givingUp(perAddress).create()
		must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}))
		all := must(kafkaconf.Read(s.Source.File))
		maps.Copy(all, s.lines(2))
		_, notes, _ := strings.Cut(s.steps, "Take care:")
		return all, strings.ReplaceAll(notes, s.Dir, "")
	}
	want, notes := result(file)
	if n := strings.Count(notes, "\n  - "); n != 4 { // localhost, the limit, the backup, and the CA's key
		t.Errorf("%d notes:%s", n, notes)
	}
	for name, text := range map[string]string{
		"CRLF": strings.ReplaceAll(file, "\n", "\r\n"), "CR": strings.ReplaceAll(file, "\n", "\r"), "BOM": "\ufeff" + file,
		"colons": strings.ReplaceAll(file, "=", ": "), "blanks": strings.ReplaceAll(strings.ReplaceAll(file, "=", "\t"), "\n", " \n  "),
		"continued": strings.ReplaceAll(file, ",", ",\\\n    "), "escaped": strings.ReplaceAll(file, ":", `\:`), "no last end": strings.TrimSpace(file),
	} {
		if got, said := result(text); !maps.Equal(got, want) || said != notes {
			t.Errorf("%s: %q%s", name, got, said)
		}
	}
	newSite(t, "\ufeffnum.partitions=12\n"+plainBroker).create().says("byte order mark")
}

func TestNewBrokersGetWhatAnEarlierKafkaDid(t *testing.T) {
	const noLimit = "log.message.timestamp.after.max.ms=9223372036854775807"
	s := newSite(t, "port=9095\nadvertised.host.name=bus.example\nzookeeper.connect=localhost:2181\nlog.segment.bytes=1000\n").create()
	wantLines(t, s.lines(2), noLimit+"\nlog.segment.bytes=1048576\nzookeeper.connect=\nport=\nadvertised.host.name=")
	wantText(t, "[PLAINTEXT://bus.example:9095]", s.config(1).AdvertisedListeners)

	s = newSite(t, "listeners=SASL_PLAINTEXT://:9092\nzookeeper.connect=localhost:2181\nauthorizer.class.name=kafka.security.authorizer.AclAuthorizer").create()
	wantLines(t, s.lines(2), "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	wantLines(t, s.lines(1), "authorizer.class.name=")

	s = newSite(t, "")
	s.Names = []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
	s.Source = secureBroker(t, kmsg.DescribeConfigsResponseResourceConfig{Name: "log.message.timestamp.difference.max.ms", Value: new("9223372036854775807"), Source: kmsg.ConfigSourceDefaultConfig})
	wantLines(t, s.create().lines(2), noLimit+"\nlog.message.timestamp.difference.max.ms=")
}

func TestLargeTopicsRaiseTheNodesLimit(t *testing.T) {
	c := must(kfake.NewCluster(kfake.NumBrokers(1)))
	t.Cleanup(c.Close)
	if err := c.CreateTopic("ingest", 1, map[string]string{"max.message.bytes": "25000000"}); err != nil {
		t.Fatal(err)
	}
	s := newSite(t, "")
	s.Names, s.Source = []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, Source{Address: c.ListenAddrs()[0]}
	wantText(t, "24MiB", s.create().config(2).LargestBatch())
}

// offering returns a broker that offers the requests of a release, and has no users.
func offering(t *testing.T, release *kversion.Versions) string {
	c := must(kfake.NewCluster(kfake.NumBrokers(1)))
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.ApiVersions), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
		release.EachMaxKeyVersion(func(key, most int16) {
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: most})
		})
		return resp, nil, true
	})
	return c.ListenAddrs()[0]
}

func TestKafkaBefore25IsRefusedByName(t *testing.T) {
	_, err := ReadBroker(t.Context(), Source{Address: offering(t, kversion.V2_4_0())})
	wantError(t, err, "Kafka 2.4, and Lockstep needs 2.5 or later: upgrade")

	addr := offering(t, kversion.V2_5_0())
	file := write(t, filepath.Join(t.TempDir(), "server.properties"), "sasl.enabled.mechanisms=SCRAM-SHA-256\nlisteners=PLAINTEXT://"+addr)
	if b := must(ReadBroker(t.Context(), Source{File: file})); !strings.Contains(strings.Join(b.notes, ""), "SCRAM users") {
		t.Errorf("nothing on the users that it does not list: %q", b.notes)
	}
}
