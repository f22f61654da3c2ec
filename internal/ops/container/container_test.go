package container

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/ops/kafkaconf"
)

// single has the variables of a broker that is its own controller, as a list.
const single = `
      - KAFKA_NODE_ID=1
      - KAFKA_PROCESS_ROLES=broker,controller
      - KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CONTROLLER_QUORUM_VOTERS=1@queue:9093
      - KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
`

// queue returns a Compose file with such a broker. more follows its variables.
func queue(image, more string) string {
	return "services:\n  queue:\n    image: " + image + "\n    environment:" + single + more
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
	if err != nil || !Describes(raw) {
		t.Fatalf("%s is not recognised: %v", raw, err)
	}
	if b, err = Read(t.Context(), file, raw, service); err == nil {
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
		"dots, underscores and dashes": {[]string{"compose.yaml", queue("apache/kafka", `      - KAFKA_LISTENER_NAME_MY__NET_SCRAM___SHA___256_SASL_JAAS_CONFIG=x
      - KAFKA_HEAP_OPTS=-Xmx1G
      - KAFKA_LOG4J_LOGGERS=a=INFO
`)}, kafkaconf.Properties{"listener.name.my_net.scram-sha-256.sasl.jaas.config": "x", "heap.opts": "", "log4j.loggers": "", "node.id": "1"}},
		"env_file, .env, the shell and a default": {[]string{"docker-compose.yml", queue("apache/kafka:${TAG}", `      - KAFKA_NUM_PARTITIONS=${QUEUE_PARTITIONS}
      - KAFKA_LOG_RETENTION_HOURS=${HOURS:-48}
      - KAFKA_COMPRESSION_TYPE
    env_file: queue.env
`), ".env", "TAG=4.3.1\nKAFKA_COMPRESSION_TYPE=zstd\n", "queue.env", "# sizes\r\nKAFKA_MESSAGE_MAX_BYTES=2000000\r\nKAFKA_NODE_ID=9\r\n"},
			kafkaconf.Properties{"num.partitions": "7", "log.retention.hours": "48", "compression.type": "zstd", "message.max.bytes": "2000000", "node.id": "1"}},
		"an override, in map form": {[]string{"compose.yaml", queue("apache/kafka", ""),
			"compose.override.yaml", "services: {queue: {environment: {KAFKA_NODE_ID: 2, KAFKA_AUTO_CREATE_TOPICS_ENABLE: false}}}"},
			kafkaconf.Properties{"node.id": "2", "auto.create.topics.enable": "false"}},
		"a BOM and CRLF": {[]string{"stack.yml", "\ufeff" + strings.ReplaceAll(queue("apache/kafka", ""), "\n", "\r\n")}, kafkaconf.Properties{"node.id": "1"}},
		"a mounted file under the variables": {[]string{"compose.yaml", queue("apache/kafka", "    volumes: ['./conf:/mnt/shared/config']\n"),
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
		"none of its containers":  "services: {web: {image: nginx}}",
		`"a", "b"`:                "services: {a: {image: apache/kafka}, b: {image: apache/kafka}}",
		"its image's defaults":    "services: {a: {image: 'apache/kafka:4.3.1'}}",
		"uses ZooKeeper":          "services: {a: {image: confluentinc/cp-kafka, environment: {KAFKA_ZOOKEEPER_CONNECT: 'zk:2181'}}}",
		"part of a Kafka cluster": "services: {a: {image: apache/kafka, environment: {KAFKA_PROCESS_ROLES: broker}}}",
		"a command of its own":    queue("apache/kafka", "    command: /opt/kafka/bin/kafka-server-start.sh /my.properties\n"),
		"network_mode":            queue("apache/kafka", "    network_mode: none\n"),
		"behind a node already":   queue("apache/kafka", "      - BEHIND_LOCKSTEP=yes\n"),
		"as Compose does":         queue("apache/kafka:${TAG:?}", ""),
		"writes the logins":       queue("bitnami/kafka", "      - KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n"),
		"name its file, /srv/c.y": `[{"Id": "1", "Name": "/q", "Config": {"Image": "apache/kafka", "Labels": {"com.docker.compose.project.config_files": "/srv/c.yaml"}}}]`,
		"docker inspect":          `[{"Id": "1", "Name": `,
	} {
		if _, _, err := read(t, writeFiles(t, "compose.yaml", text), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
	if Describes([]byte("listeners=PLAINTEXT://:9092\n# services:\n")) {
		t.Error("a server.properties is taken for a Compose file")
	}
}

// The move replaces the container. Many files mount a volume where the broker does not write.
func TestRecordsMustBeOnAVolume(t *testing.T) {
	const data, dirs = "    volumes: ['./data:/var/lib/kafka/data']\n", "      - KAFKA_LOG_DIRS=/var/lib/kafka/data\n"
	for name, c := range map[string]struct{ file, refused, note string }{
		"Apache's default is elsewhere": {queue("apache/kafka", data), "/tmp/kafka-logs", ""},
		"Confluent's is not":            {queue("confluentinc/cp-kafka", data), "", ""},
		"named":                         {queue("apache/kafka", dirs+data), "", ""},
		"a longer name":                 {queue("apache/kafka", "      - KAFKA_LOG_DIRS=/var/lib/kafka/data2\n"+data), "data2", ""},
		"the metadata elsewhere":        {queue("apache/kafka", dirs+"      - KAFKA_METADATA_LOG_DIR=/tmp/meta\n"+data), "/tmp/meta", ""},
		"in memory":                     {queue("apache/kafka", dirs+"    tmpfs: ['/var/lib/kafka/data:size=1g']\n"), "on no volume", ""},
		"the image's own volume":        {queue("apache/kafka", dirs), "", "anonymous"},
		"which hides the user's":        {queue("bitnami/kafka", "      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER\n    volumes: ['./data:/bitnami']\n"), "", "anonymous"},
	} {
		b, settings, err := read(t, writeFiles(t, "compose.yaml", c.file), "")
		if err != nil {
			t.Fatal(name, err)
		}
		notes, err := b.CheckStorage(settings)
		if (err != nil) != (c.refused != "") || err != nil && !strings.Contains(err.Error(), c.refused) ||
			(len(notes) > 0) != (c.note != "") || !strings.Contains(strings.Join(notes, ""), c.note) {
			t.Errorf("%s: %q, %v", name, notes, err)
		}
	}
}

const ofDockerRun = `[{"Id": "4f1c", "Name": "/queue",
 "Config": {"Image": "apache/kafka:4.3.1", "Hostname": "4f1c", "User": "appuser", "Cmd": ["/etc/kafka/docker/run"],
  "Env": ["KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_LOG_DIRS=/var/lib/kafka/data", "KAFKA_OPTS=-Dprice=$5"]},
 "HostConfig": {"NetworkMode": "shop", "PortBindings": {"9092/tcp": [{"HostIp": "", "HostPort": "29092"}], "9999/tcp": [{"HostPort": "9999"}]}},
 "Mounts": [{"Type": "volume", "Name": "queue-data", "Source": "/var/lib/docker/volumes/queue-data/_data", "Destination": "/var/lib/kafka/data", "RW": true}],
 "NetworkSettings": {"Networks": {"shop": {"Aliases": ["events"], "IPAMConfig": null}}}}]`

// A container of docker run has no file to override. Its new one names its volumes and networks.
func TestContainerOfDockerRun(t *testing.T) {
	b, _, err := read(t, writeFiles(t, "inspect.json", ofDockerRun), "")
	if err != nil || b.Published(9092).Port != 29092 || b.File(true) != WholeFile {
		t.Fatalf("%+v, %v", b, err)
	}
	text, err := b.Compose(Node{Image: "lockstep:1", Config: "/etc/lockstep/lockstep.yaml", First: true, ListenerPorts: []int{9092}, OwnPorts: []int{7400}})
	if err != nil {
		t.Fatal(err)
	}
	all, err := readCompose(t.Context(), writeFiles(t, WholeFile, string(text)))
	if err != nil || len(all) != 2 {
		t.Fatalf("%v:\n%s", err, text)
	}
	node, broker := all[0], all[1]
	if node.Published(9092).Port != 29092 || !slices.Equal(node.Networks["shop"].Aliases, []string{"4f1c", "events", "queue"}) ||
		broker.Published(9092).Port != 0 || broker.Published(9999).Port != 9999 || broker.Env["KAFKA_OPTS"] != "-Dprice=$5" ||
		!slices.Equal(slices.Collect(maps.Keys(broker.Networks)), []string{privateNetwork}) ||
		!slices.Equal(broker.Mounts, b.Mounts) || !strings.Contains(string(text), "queue-data:\n    external: true") {
		t.Errorf("%s", text)
	}
}

func FuzzInspect(f *testing.F) {
	f.Add([]byte(ofDockerRun))
	f.Add([]byte(`{"Id": "1", "Config": {"Image": "bitnami/kafka", "Env": ["KAFKA_CFG_PROCESS_ROLES=broker,controller"]}, "HostConfig": {"NetworkMode": "host"}}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if !inspectStart.Match(raw) {
			return // Compose's own loader reads the others, from files
		}
		b, err := Read(t.Context(), "inspect.json", raw, "")
		if err != nil {
			return
		}
		b.Mounts = slices.DeleteFunc(b.Mounts, func(m Mount) bool { return m.Type == bind }) // no file of this machine is read
		if settings, err := b.Settings(); err == nil && !slices.Contains(settings.List("process.roles"), "controller") {
			t.Errorf("a broker that is not its own controller is taken: %v", settings)
		}
		if text, err := b.Compose(Node{First: true, Config: "/etc/lockstep/lockstep.yaml"}); err == nil && !Describes(text) {
			t.Errorf("that is no Compose file: %s", text)
		}
	})
}
