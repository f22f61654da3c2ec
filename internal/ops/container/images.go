package container

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// DefaultImage is the default image of new brokers.
const DefaultImage = "apache/kafka:4.3.1"

// imageFamily describes similar broker images: their start command, the source of their settings, and their data directory. Whether that
// directory is a volume is always read from the container.
type imageFamily struct {
	name                *regexp.Regexp
	kind                string         // the broker's product, such as redpanda; empty for Kafka
	unsupportedTags     *regexp.Regexp // matches the tags that have a Kafka older than 2.5
	entrypoint, command []string

	// Environment variables with this prefix are settings. With usesEscapes, __ stands for _ and ___ for -.
	prefix      string
	usesEscapes bool
	// aliases maps further variables to settings. They override the prefixed variables.
	aliases map[string]string
	// baseFile and exclusiveFile are properties files. Variables override baseFile, and are ignored if exclusiveFile exists.
	baseFile, exclusiveFile string
	// kraftDefaults are the image's default settings in KRaft mode. With kraftOnlyIfEmpty, they apply only if the user gives no setting.
	kraftDefaults    kafkaconf.Properties
	kraftOnlyIfEmpty bool
	// derivesSettings is true if the start script derives listeners and keystores from other variables.
	derivesSettings bool
	// logDir is the default log directory. With fixedLogDir, log.dirs is ignored.
	logDir      string
	fixedLogDir bool

	// takesOverrides is true if the start script passes --override on to Kafka. That script also generates the JAAS settings, and
	// overwrites those from variables.
	takesOverrides bool
	// flags is set for a broker that is configured by flags instead of a properties file.
	flags *flagSyntax
	// migratedEnv are the variables to set behind a node. An empty value disables a feature that would bypass the node.
	migratedEnv map[string]string

	// writableDir is a directory that the image's user can write. If it is empty, the image cannot be used for new brokers.
	writableDir string
	// newBrokerEnv are extra variables that a new broker with this image needs.
	newBrokerEnv map[string]string
}

// flagSyntax describes the command line of a broker other than Kafka.
type flagSyntax struct {
	subcommand                string // the argument that starts the broker
	listenFlag, advertiseFlag string
	hostOnly                  bool       // the listen flag takes no port, because the port is fixed
	dataFlag                  string     // the flag that sets the log directory
	clientArgs                []string   // point the broker's built-in clients at the node; %s and %d are its host and port
	configFile                string     // the configuration file that sets the listeners if no flag does
	preparations              [][]string // commands to run in the container before the migration
	saslArg                   string     // the argument that enables SASL; init rejects a broker that has it
}

const (
	defaultDataDir = "/var/lib/kafka/data"
	secretsDir     = "/etc/kafka/secrets/"
	kafkaLogs      = "/tmp/kafka-logs"
	apacheRun      = "/etc/kafka/docker/run"
	apacheFile     = "/mnt/shared/config/server.properties"
	// oldHostname is a placeholder for the old container's host name, which move.sh fills in.
	oldHostname = "LOCKSTEP_OLD_HOSTNAME"
)

// sampleSettings are the non-default settings in the KRaft server.properties that Kafka ships.
var sampleSettings = kafkaconf.Properties{
	"process.roles": "broker,controller", "node.id": "1", "controller.quorum.voters": "1@localhost:9093", kafkaconf.KeyControllers: "CONTROLLER",
	kafkaconf.KeyListeners: "PLAINTEXT://:9092,CONTROLLER://:9093", keyLogDirs: "/tmp/kraft-combined-logs",
	"offsets.topic.replication.factor": "1", "transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1",
	"share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1",
}

var combinedModeSettings = kafkaconf.Properties{"process.roles": "broker,controller", kafkaconf.KeyControllers: "CONTROLLER",
	kafkaconf.KeyListeners: sampleSettings[kafkaconf.KeyListeners]}

var tagsBefore25 = regexp.MustCompile(`:(2\.1\d-)?([01]|2\.[0-4])(\.|$)`)

// apache is also assumed for an unknown image.
var apache = &imageFamily{name: namePattern(`apache/kafka`), command: []string{apacheRun}, prefix: "KAFKA_", usesEscapes: true, baseFile: apacheFile,
	kraftDefaults: sampleSettings, kraftOnlyIfEmpty: true, derivesSettings: true, logDir: kafkaLogs, writableDir: defaultDataDir}

var imageFamilies = []*imageFamily{
	apache,
	{name: namePattern(`kafka-native`), command: []string{apacheRun}, prefix: "KAFKA_", usesEscapes: true, baseFile: apacheFile,
		kraftDefaults: sampleSettings, kraftOnlyIfEmpty: true, derivesSettings: true, logDir: kafkaLogs, writableDir: "/mnt/shared/config"},
	{name: namePattern(`cp-(enterprise-)?kafka|cp-server`), command: []string{"/etc/confluent/docker/run"}, prefix: "KAFKA_", usesEscapes: true,
		derivesSettings: true, logDir: defaultDataDir, writableDir: defaultDataDir, unsupportedTags: regexp.MustCompile(`:([34]|5\.[0-4])\.`)},
	{name: namePattern(`confluent-local`), command: []string{"/etc/confluent/docker/run"}, prefix: "KAFKA_", usesEscapes: true, logDir: "/tmp/kraft-combined-logs",
		kraftDefaults: kafkaconf.Properties{"process.roles": "broker,controller", kafkaconf.KeyControllers: "CONTROLLER", "controller.quorum.voters": "1@localhost:29093",
			kafkaconf.KeyListeners: "PLAINTEXT://localhost:29092,CONTROLLER://localhost:29093,PLAINTEXT_HOST://0.0.0.0:9092",
			kafkaconf.KeyProtocols: "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"}},
	{name: namePattern(`bitnami\w*/(.+/)?kafka`), entrypoint: []string{"/opt/bitnami/scripts/kafka/entrypoint.sh"}, command: []string{"/opt/bitnami/scripts/kafka/run.sh"},
		prefix: "KAFKA_CFG_", exclusiveFile: "/bitnami/kafka/config/server.properties", kraftDefaults: combinedModeSettings, logDir: "/bitnami/kafka/data", takesOverrides: true,
		unsupportedTags: tagsBefore25, writableDir: "/bitnami/kafka", newBrokerEnv: map[string]string{"ALLOW_PLAINTEXT_LISTENER": "yes", "KAFKA_ENABLE_KRAFT": "yes"},
		aliases: aliasesFor("KAFKA_", `listeners advertised.listeners listener.security.protocol.map inter.broker.listener.name process.roles node.id
			broker.id controller.quorum.voters log.dirs zookeeper.connect auto.create.topics.enable delete.topic.enable num.partitions message.max.bytes
			log.retention.hours log.retention.bytes offsets.topic.replication.factor transaction.state.log.min.isr transaction.state.log.replication.factor`)},
	{name: namePattern(`wurstmeister/kafka`), command: []string{"start-kafka.sh"}, prefix: "KAFKA_", logDir: "/kafka/kafka-logs-${HOSTNAME}",
		migratedEnv: map[string]string{"KAFKA_CREATE_TOPICS": ""}, unsupportedTags: tagsBefore25},
	{name: namePattern(`debezium/kafka`), entrypoint: []string{"/docker-entrypoint.sh"}, command: []string{"start"}, prefix: "KAFKA_",
		baseFile: "/kafka/config/server.properties", kraftDefaults: combinedModeSettings, logDir: "${KAFKA_DATA:-/kafka/data}/${node.id:-1}", fixedLogDir: true,
		aliases: map[string]string{"NODE_ID": "node.id", "BROKER_ID": "node.id", "NODE_ROLE": "process.roles", "ZOOKEEPER_CONNECT": "zookeeper.connect",
			"ADVERTISED_HOST_NAME": "advertised.host.name", "ADVERTISED_PORT": "advertised.port"}},
	{name: namePattern(`redpanda(-unstable)?`), kind: "redpanda", entrypoint: []string{"/entrypoint.sh"}, command: []string{"redpanda", "start", "--overprovisioned"},
		logDir: "/var/lib/redpanda/data",
		flags: &flagSyntax{subcommand: "start", listenFlag: "--kafka-addr", advertiseFlag: "--advertise-kafka-addr", configFile: "/etc/redpanda/redpanda.yaml", saslArg: "enable_sasl=true",
			preparations: [][]string{
				// The node must be able to change the configs of _schemas.
				{"rpk", "cluster", "config", "set", "kafka_nodelete_topics", "[_redpanda.audit_log, __consumer_offsets]"},
				{"rpk", "cluster", "config", "set", "auto_create_topics_enabled", "false"}},
			clientArgs: []string{
				"--set", `schema_registry_client.brokers=[{"address":"%s","port":%d}]`, "--set", `pandaproxy_client.brokers=[{"address":"%s","port":%d}]`}}},
	{name: namePattern(`chronik(-stream|-server)?`), kind: "chronik", entrypoint: []string{"chronik-server"}, command: []string{"start"},
		logDir: "${CHRONIK_DATA_DIR:-/data}", migratedEnv: map[string]string{"CHRONIK_PRODUCE_PROFILE": "extreme"},
		flags: &flagSyntax{subcommand: "start", listenFlag: "--bind", advertiseFlag: "--advertise", hostOnly: true, dataFlag: "--data-dir"}},
}

func namePattern(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`(^|/)(` + pattern + `)(:|@|$)`)
}

// aliasesFor maps the environment variable name of each key to that key.
func aliasesFor(prefix, keys string) map[string]string {
	all := map[string]string{}
	for key := range strings.FieldsSeq(keys) {
		all[prefix+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))] = key
	}
	return all
}

func familyOf(name string) *imageFamily {
	if i := slices.IndexFunc(imageFamilies, func(img *imageFamily) bool { return img.name.MatchString(name) }); i >= 0 {
		return imageFamilies[i]
	}
	return nil
}

// knownFamily returns the family of the container's image, or nil. A derived image is recognized by its start command, its variables
// or its Dockerfile's base image.
func (b *Broker) knownFamily() *imageFamily {
	if img := familyOf(b.Image); img != nil {
		return img
	}
	entrypoint := b.Entrypoint
	command := b.Command
	if b.docker != nil {
		entrypoint = b.docker.Entrypoint
		command = b.docker.Command
	}
	startCommand := strings.Join(slices.Concat(entrypoint, command), " ")
	for _, img := range imageFamilies {
		if img.flags == nil && strings.Contains(startCommand, strings.Join(slices.Concat(img.entrypoint, img.command), " ")) {
			return img
		}
	}
	for _, img := range imageFamilies {
		for variable := range b.Env {
			if img.prefix != "" && img.prefix != apache.prefix && strings.HasPrefix(variable, img.prefix) {
				return img
			}
		}
	}
	return familyOf(b.baseImage)
}

func (b *Broker) family() *imageFamily { return cmp.Or(b.knownFamily(), apache) }

// Kind returns the name of the broker's product, such as redpanda. It returns "" for Kafka.
func (b *Broker) Kind() string { return b.family().kind }

// HasFixedPort reports whether the broker cannot change its port.
func (b *Broker) HasFixedPort() bool { return b.family().flags != nil && b.family().flags.hostOnly }
