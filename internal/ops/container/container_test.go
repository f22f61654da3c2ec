package container

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"lockstep/internal/ops/kafkaconf"
)

// combinedModeEnv lists the variables of a broker that is its own controller.
const combinedModeEnv = `
      - KAFKA_NODE_ID=1
      - KAFKA_PROCESS_ROLES=broker,controller
      - KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CONTROLLER_QUORUM_VOTERS=1@queue:9093
      - KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
`

// composeWith returns a Compose file with such a broker in the service "queue". more is appended after its variables.
func composeWith(image, more string) string {
	return "services:\n  queue:\n    image: " + image + "\n    environment:" + combinedModeEnv + more
}

// writeFiles writes pairs of a name and a text to a new directory, and returns the path of the first.
func writeFiles(t *testing.T, pairs ...string) string {
	dir := t.TempDir()
	for pair := range slices.Chunk(pairs, 2) {
		file := filepath.Join(dir, pair[0])
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(pair[1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, pairs[0])
}

func read(t *testing.T, file, service string) (b *Broker, settings kafkaconf.Properties, err error) {
	raw, err := os.ReadFile(file)
	if err != nil || !IsContainerFile(raw) {
		t.Fatalf("%s is not recognised: %v", raw, err)
	}
	if b, err = Read(t.Context(), Source{File: file, Raw: raw, Service: service}); err == nil {
		settings, err = b.Settings()
	}
	return b, settings, err
}

func TestSettingsAsTheImagesReadThem(t *testing.T) {
	t.Setenv("QUEUE_PARTITIONS", "7")
	for name, c := range map[string]struct {
		files []string
		want  kafkaconf.Properties // "": not set
	}{
		"dots, underscores and dashes": {[]string{"compose.yaml", composeWith("apache/kafka", `      - KAFKA_LISTENER_NAME_MY__NET_SCRAM___SHA___256_SASL_JAAS_CONFIG=x
      - KAFKA_HEAP_OPTS=-Xmx1G
      - KAFKA_LOG4J_LOGGERS=a=INFO
`)}, kafkaconf.Properties{"listener.name.my_net.scram-sha-256.sasl.jaas.config": "x", "heap.opts": "", "log4j.loggers": "", "node.id": "1"}},
		"env_file, .env, the shell and a default": {[]string{"docker-compose.yml", composeWith("apache/kafka:${TAG}", `      - KAFKA_NUM_PARTITIONS=${QUEUE_PARTITIONS}
      - KAFKA_LOG_RETENTION_HOURS=${HOURS:-48}
      - KAFKA_COMPRESSION_TYPE
    env_file: queue.env
`), ".env", "TAG=4.3.1\nKAFKA_COMPRESSION_TYPE=zstd\n", "queue.env", "# sizes\r\nKAFKA_MESSAGE_MAX_BYTES=2000000\r\nKAFKA_NODE_ID=9\r\n"},
			kafkaconf.Properties{"num.partitions": "7", "log.retention.hours": "48", "compression.type": "zstd", "message.max.bytes": "2000000", "node.id": "1"}},
		"an override, in map form": {[]string{"compose.yaml", composeWith("apache/kafka", ""),
			"compose.override.yaml", "services: {queue: {environment: {KAFKA_NODE_ID: 2, KAFKA_AUTO_CREATE_TOPICS_ENABLE: false}}}"},
			kafkaconf.Properties{"node.id": "2", "auto.create.topics.enable": "false"}},
		"a BOM and CRLF": {[]string{"stack.yml", "\ufeff" + strings.ReplaceAll(composeWith("apache/kafka", ""), "\n", "\r\n")}, kafkaconf.Properties{"node.id": "1"}},
		"CR alone":       {[]string{"stack.yml", strings.ReplaceAll("#\n"+composeWith("apache/kafka", ""), "\n", "\r")}, kafkaconf.Properties{"node.id": "1"}},
		"a mounted file under the variables": {[]string{"compose.yaml", composeWith("apache/kafka", "    volumes: ['./conf:/mnt/shared/config']\n"),
			"conf/server.properties", "node.id=5\nnum.partitions=3\n"}, kafkaconf.Properties{"node.id": "1", "num.partitions": "3"}},
		"Confluent derives listeners and stores": {[]string{"compose.yaml", `services:
  ui: {image: provectuslabs/kafka-ui, environment: {KAFKA_CLUSTERS_0_NAME: local}}
  topics: {image: confluentinc/cp-kafka, command: kafka-topics --list}
  broker:
    image: confluentinc/cp-kafka:7.7.0
    volumes: ['./secrets:/etc/kafka/secrets']
    environment: {KAFKA_PROCESS_ROLES: 'controller,broker', KAFKA_ADVERTISED_LISTENERS: 'SSL://broker:9094',
      KAFKA_SSL_KEYSTORE_FILENAME: own.jks, KAFKA_SSL_KEYSTORE_CREDENTIALS: word}`, "secrets/word", "sesame\n"},
			kafkaconf.Properties{"listeners": "SSL://0.0.0.0:9094", "ssl.keystore.location": "/etc/kafka/secrets/own.jks", "ssl.keystore.password": "sesame", "ssl.keystore.filename": ""}},
		"Apache's own file, without variables": {[]string{"compose.yaml", "services: {a: {image: 'apache/kafka:4.3.1'}}"},
			kafkaconf.Properties{"process.roles": "broker,controller", "log.dirs": "/tmp/kraft-combined-logs"}},
		"Debezium's names": {[]string{"compose.yaml", "services: {a: {image: 'quay.io/debezium/kafka:3.3', environment: {NODE_ID: 4, NODE_ROLE: combined, KAFKA_LOG_DIRS: /ignored}}}"},
			kafkaconf.Properties{"process.roles": "broker,controller", "node.id": "4", "log.dirs": "", "controller.listener.names": "CONTROLLER"}},
		"a command of its own, beside ZooKeeper and a controller": {[]string{"compose.yaml", `services:
  keeper: {image: apache/kafka, command: zookeeper-server-start.sh zookeeper.properties}
  vote: {image: apache/kafka, environment: {KAFKA_PROCESS_ROLES: controller}}
  a:
    image: own
    working_dir: /k
    environment: {TOLD: 'PLAINTEXT://a:9092', KAFKA_NUM_PARTITIONS: 9}
    volumes: ['./own.properties:/k/own.properties']
    command: [sh, -c, 'bin/kafka-server-start.sh own.properties --override "advertised.listeners=$${TOLD}" --override=broker.id=3 2>&1; echo --override a=b']`,
			"own.properties", "broker.id=1\nlog.dirs=/data\n"},
			kafkaconf.Properties{"advertised.listeners": "PLAINTEXT://a:9092", "broker.id": "3", "log.dirs": "/data", "num.partitions": "", "a": ""}},
		"an image that is made from Bitnami's": {[]string{"compose.yaml", "services: {a: {build: ., environment: {KAFKA_BROKER_ID: 2, KAFKA_NUM_IO_THREADS: 1}}}",
			"Dockerfile", "FROM golang AS tools\nFROM --platform=linux/amd64 docker.io/bitnami/kafka:3.6\n"}, kafkaconf.Properties{"broker.id": "2", "num.io.threads": ""}},
		"Redpanda's flags": {[]string{"compose.yaml", `services:
  ui: {image: redpandadata/console}
  a: {image: redpandadata/redpanda, command: [redpanda start, --smp 1, '--kafka-addr in://0.0.0.0:9092,out://0.0.0.0:19092', --advertise-kafka-addr, 'in://a:9092']}`},
			kafkaconf.Properties{"listeners": "in://0.0.0.0:9092,out://0.0.0.0:19092", "advertised.listeners": "in://a:9092"}},
		"Bitnami, whose aliases win": {[]string{"compose.yaml", `services:
  kafka:
    image: bitnamilegacy/kafka:3.9
    environment: {KAFKA_CFG_PROCESS_ROLES: 'controller,broker', KAFKA_CFG_NODE_ID: 0, KAFKA_NODE_ID: 3, KAFKA_ENABLE_KRAFT: 'yes',
      KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH: none}`},
			kafkaconf.Properties{"node.id": "3", "enable.kraft": "", "listener.name.sasl_ssl.ssl.client.auth": "none"}},
	} {
		_, got, err := read(t, writeFiles(t, c.files...), "")
		for key, want := range c.want {
			if err != nil || got[key] != want {
				t.Errorf("%s: %s is %q, want %q (%v)", name, key, got[key], want, err)
			}
		}
	}
}

func TestRefusalsNameTheCause(t *testing.T) {
	for want, text := range map[string]string{
		"none of its containers":   "services: {web: {image: nginx}}",
		`"a", "b"`:                 "services: {a: {image: apache/kafka}, b: {image: apache/kafka}}",
		"COMPOSE_FILE=":            "services: {a: {image: apache/kafka, depends_on: [elsewhere]}}",
		`"c", "d"`:                 "services: {c: {image: apache/kafka}, d: {image: apache/kafka, depends_on: [c]}}",
		"before 2.5":               "services: {a: {image: 'confluentinc/cp-kafka:5.4.1'}}",
		"is not known":             "services: {kafka: {image: own}}",
		"sets its listeners":       composeWith("apache/kafka", "    command: [sh, -c, 'KAFKA_LISTENERS=x /etc/kafka/docker/run']\n"),
		"several containers:":      composeWith("apache/kafka", "    scale: 3\n"),
		"needs that name":          composeWith("apache/kafka", "  lockstep: {image: own}\n"),
		"silently replace":         "services: {a: {image: redpandadata/redpanda, volumes: ['./etc:/etc/redpanda']}}",
		"enable_sasl":              "services: {a: {image: redpandadata/redpanda, command: redpanda start --set redpanda.enable_sasl=true}}",
		"network_mode":             composeWith("apache/kafka", "    network_mode: none\n"),
		"already behind a node":    composeWith("apache/kafka", "      - BEHIND_LOCKSTEP=yes\n"),
		"load the Compose project": composeWith("apache/kafka:${TAG:?}", ""),
		"name its file, /srv/c.y":  `[{"Id": "1", "Name": "/q", "Config": {"Image": "apache/kafka", "Labels": {"com.docker.compose.project.config_files": "/srv/c.yaml"}}}]`,
		"docker inspect":           `[{"Id": "1", "Name": `,
	} {
		if _, _, err := read(t, writeFiles(t, "compose.yaml", text), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
	if IsContainerFile([]byte("listeners=PLAINTEXT://:9092\n# services:\n")) {
		t.Error("a server.properties is taken for a Compose file")
	}
}

func TestJobWithTheBrokersVariablesIsNotABroker(t *testing.T) {
	job := "  topics:\n    image: apache/kafka\n    command: kafka-topics.sh --create\n    depends_on: [queue]\n    environment:" + combinedModeEnv
	if b, _, err := read(t, writeFiles(t, "compose.yaml", composeWith("apache/kafka", job)), ""); err != nil || b.Service != "queue" {
		t.Errorf("%+v, %v", b, err)
	}
}

// The migration replaces the container, and many Compose files mount a volume at a path that the broker does not use.
func TestRecordsOnNoVolumeAreCopied(t *testing.T) {
	const data, dirs = "    volumes: ['./data:/var/lib/kafka/data']\n", "      - KAFKA_LOG_DIRS=/var/lib/kafka/data\n"
	for name, c := range map[string]struct{ file, copied, refused string }{
		"Apache's default is elsewhere":     {composeWith("apache/kafka", data), "/tmp/kafka-logs", ""},
		"Confluent's is not":                {composeWith("confluentinc/cp-kafka", data), "", ""},
		"named":                             {composeWith("apache/kafka", dirs+data), "", ""},
		"a longer name":                     {composeWith("apache/kafka", "      - KAFKA_LOG_DIRS=/var/lib/kafka/data2\n"+data), "/var/lib/kafka/data2", ""},
		"the metadata elsewhere":            {composeWith("apache/kafka", dirs+"      - KAFKA_METADATA_LOG_DIR=/tmp/meta\n"+data), "/tmp/meta", ""},
		"one directory in another":          {composeWith("apache/kafka", "      - KAFKA_LOG_DIRS=/a/b,/a\n"), "/a", ""},
		"the image's volume is not guessed": {composeWith("apache/kafka", dirs), "/var/lib/kafka/data", ""},
		"Bitnami's has none":                {composeWith("bitnami/kafka", ""), "/bitnami/kafka/data", ""},
		"a volume above":                    {composeWith("bitnami/kafka", "    volumes: ['./data:/bitnami']\n"), "", ""},
		"Debezium's has the node's id":      {composeWith("debezium/kafka", "      - NODE_ID=7\n"), "/kafka/data/7", ""},
		"in memory":                         {composeWith("apache/kafka", dirs+"    tmpfs: ['/var/lib/kafka/data:size=1g']\n"), "", "in memory"},
		"ZooKeeper in the same container":   {"services: {a: {image: own, command: [sh, -c, 'zookeeper-server-start.sh z & kafka-server-start.sh config/server.properties']}}", "", "in the broker's container"},
		"relative":                          {composeWith("apache/kafka", "      - KAFKA_LOG_DIRS=logs\n"), "", "is relative"},
	} {
		b, settings, err := read(t, writeFiles(t, "compose.yaml", c.file), "")
		if err != nil {
			t.Fatal(name, err)
		}
		r, notes, err := b.Storage(settings)
		if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) ||
			strings.Join(r.copiedDirs, ",") != c.copied || (len(notes) > 0) != (c.copied != "") {
			t.Errorf("%s: %+v, %q, %v", name, r, notes, err)
		}
	}
}

// migrationOf returns the migration of a broker with one listener.
func migrationOf(t *testing.T, b *Broker) Migration {
	t.Helper()
	settings, err := b.Settings()
	if err != nil {
		t.Fatal(err)
	}
	records, _, err := b.Storage(settings)
	if err != nil {
		t.Fatal(err)
	}
	newSettings := kafkaconf.Properties{"listeners": "PLAINTEXT://lockstep-broker:19092", "advertised.listeners": "PLAINTEXT://lockstep-broker:19092"}
	return Migration{Storage: records, Settings: settings, NewSettings: newSettings, ClusterID: "c2hvcA", BinaryPath: "/relay", CopyDir: "/copies", StartScript: "/starter",
		Image: "lockstep:1", Config: "/etc/lockstep/lockstep.yaml", Listeners: []Listener{{Port: 9092, HostPort: 29092}}, AdditionalPorts: []int{7400},
		Broker: &EmptyBroker{Image: DefaultImage, Settings: newSettings, Address: kafkaconf.Endpoint{Host: BrokerHost, Port: 19092}}}
}

// migrated returns the services of the broker and the node after the migration, as Compose reads them.
func migrated(t *testing.T, b *Broker) (broker, node *Broker) {
	t.Helper()
	text, _, err := b.FirstMachineCompose(migrationOf(t, b))
	if err != nil {
		t.Fatal(err)
	}
	p := &Project{files: append(slices.Clone(b.ComposeFiles), writeFiles(t, "lockstep.yaml", string(text)))}
	if err := p.load(t.Context()); err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	return fromService(p.model, p.model.Services[b.Service]), fromService(p.model, p.model.Services[NodeService])
}

func TestListenersArePassedAsEachImageRequires(t *testing.T) {
	const overrideArgs = "--override advertised.listeners=PLAINTEXT://lockstep-broker:19092 --override listeners=PLAINTEXT://lockstep-broker:19092"
	for service, want := range map[string]struct{ command, variable, value string }{
		"image: apache/kafka":                                                  {"/etc/kafka/docker/run", "KAFKA_LOG_DIRS", "/tmp/kraft-combined-logs"},
		"image: bitnami/kafka":                                                 {"/opt/bitnami/scripts/kafka/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh " + overrideArgs, "KAFKA_CFG_LISTENERS", ""},
		"image: debezium/kafka":                                                {"/docker-entrypoint.sh start", "KAFKA_LISTENERS", "PLAINTEXT://lockstep-broker:19092"},
		"image: wurstmeister/kafka, hostname: h":                               {"start-kafka.sh", "KAFKA_LOG_DIRS", "/kafka/kafka-logs-h"},
		"image: wurstmeister/kafka":                                            {"start-kafka.sh", "KAFKA_LOG_DIRS", "/kafka/kafka-logs-" + oldHostname},
		"image: own, command: 'kafka-server-start /kraft'":                     {"kafka-server-start /kraft " + overrideArgs, "KAFKA_LISTENERS", ""},
		"image: own, command: [sh, -c, 'kafka-server-start.sh /kraft & wait']": {"sh -c kafka-server-start.sh /kraft " + overrideArgs + " & wait", "KAFKA_LISTENERS", ""},
		"image: own, command: [sh, -c, 'kafka-storage.sh format -t $(kafka-storage.sh random-uuid) && kafka-server-start.sh kraft']": {
			"sh -c kafka-storage.sh format --ignore-formatted -t c2hvcA && kafka-server-start.sh kraft " + overrideArgs, "A", ""},
		"image: ghcr.io/lspecian/chronik-stream, command: start --bind 0.0.0.0": {
			"chronik-server start --bind=lockstep-broker --advertise=lockstep-broker:19092", "CHRONIK_PRODUCE_PROFILE", "extreme"},
		"image: redpandadata/redpanda, command: [redpanda, start, --kafka-addr 0.0.0.0:9092, --smp 1]": {
			"/entrypoint.sh redpanda start --smp 1 --kafka-addr=lockstep-broker:19092 --advertise-kafka-addr=lockstep-broker:19092 " +
				`--set schema_registry_client.brokers=[{"address":"lockstep-node","port":9092}] --set pandaproxy_client.brokers=[{"address":"lockstep-node","port":9092}]`, "A", ""},
	} {
		b, _, err := read(t, writeFiles(t, "compose.yaml", "services: {a: {"+service+"}}"), "")
		if err != nil {
			t.Fatal(service, err)
		}
		if got, _ := migrated(t, b); strings.Join(got.Command, " ") != want.command || got.Env[want.variable] != want.value || got.Entrypoint[0] != mountedBinary {
			t.Errorf("%s starts as %q %q, with %v", service, got.Entrypoint, got.Command, got.Env)
		}
	}
}

const dockerRunInspect = `[{"Id": "4f1c", "Name": "/queue",
 "Config": {"Image": "apache/kafka:4.3.1", "Hostname": "4f1c", "User": "appuser", "Healthcheck": {"Test": ["CMD", "true"]}, "Cmd": ["/etc/kafka/docker/run"],
  "Env": ["KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_LOG_DIRS=/var/lib/kafka/data", "KAFKA_OPTS=-Dprice=$5"]},
 "HostConfig": {"ExtraHosts": ["keeper:10.0.0.1"], "Memory": 1000000000, "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 2}], "LogConfig": {"Type": "local", "Config": {}},
  "NetworkMode": "shop", "PortBindings": {"9092/tcp": [{"HostIp": "", "HostPort": "29092"}], "9999/tcp": [{"HostPort": "9999"}]}},
 "Mounts": [{"Type": "volume", "Name": "queue-data", "Source": "/var/lib/docker/volumes/queue-data/_data", "Destination": "/var/lib/kafka/data", "RW": true}],
 "NetworkSettings": {"Networks": {"shop": {"Aliases": ["events"], "IPAMConfig": null}}}}]`

// A container started with docker run has no file to override, so the generated file must declare its volumes and networks.
func TestContainerOfDockerRun(t *testing.T) {
	b, _, err := read(t, writeFiles(t, "inspect.json", dockerRunInspect), "")
	if err != nil || b.PublishedAddress(9092).Port != 29092 || b.ComposeFileName() != StandaloneFile {
		t.Fatalf("%+v, %v", b, err)
	}
	broker, node := migrated(t, b)
	if node.PublishedAddress(9092).Port != 29092 || !slices.Equal(broker.Networks["shop"].Aliases, []string{"4f1c", "events", "queue"}) ||
		broker.PublishedAddress(9092).Port != 0 || broker.PublishedAddress(9999).Port != 9999 || broker.Env["KAFKA_OPTS"] != "-Dprice=$5" ||
		!slices.Equal(slices.Sorted(maps.Keys(node.Networks)), []string{privateNetwork, "shop"}) || broker.Mounts[0] != b.Mounts[0] {
		t.Errorf("%+v\n%+v", broker, node)
	}
}

func TestOptionsOfDockerRun(t *testing.T) {
	b, _, _ := read(t, writeFiles(t, "inspect.json", dockerRunInspect), "")
	text, _, _ := b.FirstMachineCompose(migrationOf(t, b))
	for _, want := range []string{"keeper:10.0.0.1", `mem_limit: "1000000000"`, "nofile:", "driver: local", `- "true"`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s is lost:\n%s", want, text)
		}
	}
	removed := strings.Replace(dockerRunInspect, `"Memory"`, `"AutoRemove": true, "Memory"`, 1)
	for name, refused := range map[string]bool{"queue-data": false, strings.Repeat("9f", 32): true} {
		b, settings, _ := read(t, writeFiles(t, "inspect.json", strings.Replace(removed, "queue-data", name, 1)), "")
		if _, _, err := b.Storage(settings); (err != nil) != refused {
			t.Errorf("with --rm and the volume %s: %v", name, err)
		}
	}
}

func FuzzInspect(f *testing.F) {
	f.Add([]byte(dockerRunInspect))
	f.Add([]byte(`{"Id": "1", "Config": {"Image": "bitnami/kafka", "Env": ["KAFKA_CFG_PROCESS_ROLES=broker,controller"]}, "HostConfig": {"NetworkMode": "host"}}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if !inspectStart.Match(raw) || bytes.Contains(raw, []byte(bind)) {
			return // skip Compose files, which a library parses, and bind mounts, which would read files of this machine
		}
		b, err := Read(t.Context(), Source{File: "inspect.json", Raw: raw})
		if err != nil {
			return
		}
		settings, err := b.Settings()
		if _, _, noRecords := b.Storage(settings); err != nil || noRecords != nil {
			return
		}
		if text, _, err := b.FirstMachineCompose(migrationOf(t, b)); err == nil && !IsContainerFile(text) {
			t.Errorf("the result is not a Compose file: %s", text)
		}
	})
}

// An argument that is appended to a shell script is parsed back unchanged, whatever surrounds it.
func FuzzScript(f *testing.F) {
	f.Add(` a "b c" \\
 'd;' 2>&1 | tee x`, "key=it's ${x}")
	f.Add(" a # b\nc", "")
	f.Fuzz(func(t *testing.T, rest, more string) {
		words := []string{"sh", "-c", "kafka-server-start.sh " + rest}
		c := findInvocation(words, serverStart, nil)
		if strings.Contains(more, "kafka-server-start") || !utf8.ValidString(rest+more) {
			return
		}
		if got := findInvocation(c.withAppendedArgs([]string{more}), serverStart, nil).args; !slices.Equal(got, append(c.args, more)) {
			t.Errorf("%q with %q gives %q", c.args, more, got)
		}
	})
}
