package setup

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/testkit/brokertest"
	"lockstep/internal/testkit/weakbroker"
)

const redpandaYAML = `# A single Redpanda
redpanda:
  data_directory: /var/lib/redpanda/data
  seed_servers: []
  kafka_api:
    - {name: internal, address: 0.0.0.0, port: 9092}
    - {name: outside, address: 0.0.0.0, port: "19092", authentication_method: none}
  advertised_kafka_api:
    - {name: outside, address: public.example, port: 19092}
    - {name: internal, address: kafka-1.example, port: 9092}
schema_registry: {}
`

func (s *site) loaded(id int32) configs.Config {
	return must(configs.Load(s.file(id, configFile), nil, nil))
}

func (s *site) wantSteps(parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		if !strings.Contains(s.steps, part) {
			s.t.Errorf("the steps lack %q:\n%s", part, s.steps)
		}
	}
}

func TestRedpandaFromItsFile(t *testing.T) {
	for name, text := range map[string]string{"plain": redpandaYAML, "from Windows": "\uFEFF" + strings.ReplaceAll(redpandaYAML, "\n", "\r\n")} {
		s := newSite(t, text).create()
		cfg := s.loaded(1)
		const want = "[INTERNAL://kafka-1.example:9092 OUTSIDE://public.example:19092] 127.0.0.1:19093 false"
		if got := fmt.Sprint(cfg.AdvertisedListeners, " ", cfg.Broker.BootstrapServer, " ", cfg.Topics.AutoCreateTopicsEnable); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
		s.wantSteps(`redpanda.kafka_api '[{address: "127.0.0.1", port: 19093}]' --config `+s.Source.File,
			`schema_registry_client.brokers '[{address: "127.0.0.1", port: 9092}]'`, "not been tried with a real Redpanda")
		if exists(s.file(1, brokerFile)) || !exists(s.file(1, freshFile)) || !exists(s.file(2, freshFile)) {
			t.Errorf("%s: node 1 has lines for a server.properties, or a folder lacks the settings of a new Kafka", name)
		}
		folder := InstallOptions{Folder: s.file(1, ""), Group: -1}
		if next := must(Install(folder)); !strings.Contains(next, "systemctl restart redpanda") || strings.Contains(next, "restart kafka") {
			t.Errorf("%s: install says:\n%s", name, next)
		}
		folder.BrokerFile = s.Source.File
		if _, err := Install(folder); err == nil || !strings.Contains(err.Error(), "not Kafka") || string(must(os.ReadFile(s.Source.File))) != text {
			t.Errorf("%s: install with its redpanda.yaml: %v", name, err)
		}
	}
}

func TestOtherBrokersThatAreRefused(t *testing.T) {
	const open = "redpanda:\n  kafka_api: {address: 0.0.0.0, port: 9092}\n"
	for _, c := range []struct{ file, kind, want string }{
		{"redpanda:\n  kafka_api: [", "", "not a valid redpanda.yaml"},
		{"redpanda:\n", "", "is empty"},
		{"redpanda:\n  kafka_api: {address: 0.0.0.0, port: 99999}\n", "", "the port"},
		{"redpanda:\n  kafka_api: {address: 'a,B://b', port: 9092}\n", "", "neither a DNS name"},
		{"redpanda:\n  kafka_api: {name: 'a,b', address: 0.0.0.0, port: 9092}\n", "", "the name"},
		{"redpanda:\n  kafka_api: [{address: 0.0.0.0, port: 9092}, {address: 0.0.0.0, port: 9093}]\n", "", "redpanda.kafka_api"},
		{"redpanda:\n  kafka_api: {address: 0.0.0.0, port: 9092, authentication_method: sasl}\n", "", "open to all"},
		{open + "  kafka_api_tls: {enabled: true}\n", "", "open to all"},
		{open + "  enable_sasl: true\n", "", "open to all"},
		{open + "  seed_servers: [{host: {address: a}}, {host: {address: b}}]\n", "", "single-node brokers"},
		{open, "chronik", "is that of Redpanda"},
		{open, "pulsar", "use one of kafka, chronik, other, redpanda"},
		{"listeners=PLAINTEXT://:9092\n", "redpanda", "is not its file"},
	} {
		s := newSite(t, c.file)
		s.Source.Kind = c.kind
		if err := s.try(); err == nil || !strings.Contains(err.Error(), c.want) || exists(s.Dir) {
			t.Errorf("%q as %q: %v, want %q and nothing written", c.file, c.kind, err, c.want)
		}
	}
}

// runningSite plans three machines for a broker that runs on loopback.
func runningSite(t *testing.T, kind string, weak ...weakbroker.Weakness) *site {
	_, addr := brokertest.New(t)
	s := newSite(t, "")
	s.Source = Source{Address: brokertest.Weaken(t, addr, weak...), Kind: kind}
	return s
}

func TestChronikKeepsItsPort(t *testing.T) {
	s := runningSite(t, "", weakbroker.Chronik)
	port := looseEndpoint(s.Source.Address).Port
	s.create().wantSteps(fmt.Sprintf("CHRONIK_BIND=127.0.0.92 CHRONIK_ADVERTISE=127.0.0.92:%d", port), "Until Chronik is exchanged")
	for id, want := range map[int32]string{
		1: "[PLAINTEXT://kafka-1.example:P LOCALHOST://127.0.0.1:P] [PLAINTEXT://kafka-1.example:P LOCALHOST://kafka-1.example:P]",
		2: "[PLAINTEXT://0.0.0.0:P LOCALHOST://127.0.0.1:Q] [PLAINTEXT://kafka-2.example:P LOCALHOST://kafka-2.example:P]",
	} {
		cfg := s.loaded(id)
		if _, limited := cfg.AllowedAt("PLAINTEXT"); !limited {
			t.Errorf("node %d opens a broker that is only known on loopback to the network", id)
		}
		if got := fmt.Sprint(cfg.Listeners, cfg.AdvertisedListeners); got != strings.NewReplacer(":P", fmt.Sprint(":", port), ":Q", fmt.Sprint(":", port+1)).Replace(want) {
			t.Errorf("node %d has %s, want %s", id, got, want)
		}
	}
	at := fmt.Sprint("127.0.0.92:", port)
	if exchanged := must(kafkaconf.Read(s.file(1, freshFile)))["listeners"]; s.loaded(1).Broker.BootstrapServer != at || !strings.Contains(exchanged, at) {
		t.Errorf("node 1 has its broker at %s, and the next one listens at %s, want %s", s.loaded(1).Broker.BootstrapServer, exchanged, at)
	}
	if got := must(kafkaconf.Read(s.file(2, freshFile)))["num.partitions"]; got != "3" {
		t.Errorf("new topics get %q partitions, want Chronik's 3", got)
	}
}

func TestAnUnknownBrokerIsToldWhatToDo(t *testing.T) {
	s := runningSite(t, "other").create()
	s.wantSteps("listen for Kafka's protocol only at "+s.loaded(1).Broker.BootstrapServer, "init does not know it")
	if s = runningSite(t, "").create(); strings.Contains(s.steps, "not Apache Kafka") {
		t.Errorf("a broker like Kafka is taken for another:\n%s", s.steps)
	}
	if got := new(Broker).kindOf(map[string]string{"num.partitions": "1"}, true); got != kindOther {
		t.Errorf("a broker without Kafka's settings is of the kind %q", got)
	}
}

func TestAnUnknownRetentionIsUnlimited(t *testing.T) {
	for name, s := range map[string]*site{"Chronik": runningSite(t, "", weakbroker.Chronik), "another": runningSite(t, "other"),
		"Redpanda's file": newSite(t, redpandaYAML), "Redpanda": runningSite(t, "", weakbroker.Redpanda)} {
		s.create()
		unknown := name != "Redpanda"
		if strings.Contains(s.steps, "default is unlimited") != unknown {
			t.Errorf("%s: the steps are:\n%s", name, s.steps)
		}
		for id := range int32(3) {
			got := must(kafkaconf.Read(s.file(id+1, freshFile)))
			if (got["log.retention.ms"] == "-1") != unknown || got["log.message.timestamp.after.max.ms"] != "9223372036854775807" {
				t.Errorf("%s: broker %d gets %v", name, id+1, got)
			}
		}
	}
}

func FuzzRedpandaFile(f *testing.F) {
	f.Add([]byte(redpandaYAML))
	f.Add([]byte("redpanda:\n  kafka_api: &a {address: '::', port: 1}\n  advertised_kafka_api: *a\n"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if b, err := parseRedpanda(raw); err == nil {
			if all, _, err := b.Settings.Listeners(); err != nil || len(all) == 0 {
				t.Errorf("it is taken with the listeners %v: %v", all, err)
			}
		}
	})
}
