package container

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// image is how a family of images turns variables into a broker's settings.
type image struct {
	prefix  string
	volumes []string // that it declares
	logDir  string   // if no setting names one
	// data is a volume that the image's user may write to, and newLogDir the place of the logs in it.
	data, newLogDir string
	// baseFile is read before the variables. With one of ownFiles the variables do not count.
	baseFile string
	ownFiles []string
}

const (
	usualData  = "/var/lib/kafka/data"
	secretsDir = "/etc/kafka/secrets/"
)

var (
	apache = image{prefix: "KAFKA_", volumes: []string{usualData}, logDir: "/tmp/kafka-logs", data: usualData, newLogDir: usualData,
		baseFile: "/mnt/shared/config/server.properties"}
	confluent = image{prefix: "KAFKA_", volumes: []string{usualData}, logDir: usualData, data: usualData, newLogDir: usualData}
	bitnami   = image{prefix: "KAFKA_CFG_", volumes: []string{"/bitnami/kafka"}, logDir: "/bitnami/kafka/data", data: "/bitnami/kafka", newLogDir: "/bitnami/kafka/data",
		ownFiles: []string{"/bitnami/kafka/config/server.properties", "/opt/bitnami/kafka/config/server.properties"}}
)

// ofTheScripts matches the variables with which the images start Java. They are no settings.
var ofTheScripts = regexp.MustCompile(`^KAFKA_(VERSION|URL|OPTS|\w+_OPTS|(TOOLS_)?LOG4J_\w+|JMX_\w+|SSL_\w+_(FILENAME|CREDENTIALS))$`)

// bitnamiAliases are settings that this image also reads without CFG_. Such a variable wins.
var bitnamiAliases = []string{kafkaconf.KeyListeners, kafkaconf.KeyAdvertised, kafkaconf.KeyProtocols, "inter.broker.listener.name",
	"process.roles", "node.id", "controller.quorum.voters", "log.dirs", "zookeeper.connect", "auto.create.topics.enable", "delete.topic.enable",
	"offsets.topic.replication.factor", "transaction.state.log.min.isr", "transaction.state.log.replication.factor"}

func (b *Broker) image() *image {
	for name := range b.Env {
		if strings.HasPrefix(name, bitnami.prefix) {
			return &bitnami
		}
	}
	switch {
	case strings.Contains(b.Image, "bitnami"):
		return &bitnami
	case strings.Contains(b.Image, "cp-kafka"), strings.Contains(b.Image, "cp-server"):
		return &confluent
	}
	return &apache
}

var kafkaImage = regexp.MustCompile(`(^|/)(kafka|kafka-native|cp-kafka|cp-server|confluent-local)(:|@|$)`)

func (b *Broker) looksLikeKafka() bool {
	for _, prefix := range []string{apache.prefix, bitnami.prefix} {
		if cmp.Or(b.Env[prefix+"PROCESS_ROLES"], b.Env[prefix+"ADVERTISED_LISTENERS"]) != "" {
			return true
		}
	}
	// With a command of its own, such an image usually runs one of Kafka's tools.
	return kafkaImage.MatchString(b.Image) && (len(b.Command)+len(b.Entrypoint) == 0 || len(b.Files) == 0)
}

// key returns the setting of a variable, "" if it is none.
func (img *image) key(variable string) string {
	name, ok := strings.CutPrefix(variable, img.prefix)
	if !ok || ofTheScripts.MatchString(variable) {
		return ""
	}
	name = strings.ToLower(name)
	if img == &bitnami {
		return strings.NewReplacer("sasl_ssl", "sasl_ssl", "sasl_plaintext", "sasl_plaintext", "_", ".").Replace(name)
	}
	return strings.NewReplacer("___", "-", "__", "_", "_", ".").Replace(name)
}

// variable returns the variable of a setting.
func (img *image) variable(key string) (string, error) {
	spell := strings.NewReplacer("-", "___", "_", "__", ".", "_")
	if img == &bitnami {
		spell = strings.NewReplacer(".", "_")
	}
	name := img.prefix + strings.ToUpper(spell.Replace(key))
	if img.key(name) != key {
		return "", fmt.Errorf("the broker needs the setting %q, and its image has no variable for that name: rename it, or the listener in it", key)
	}
	return name, nil
}

// variables returns every variable of the container that sets key.
func (b *Broker) variables(key string) (names []string) {
	img := b.image()
	for name := range b.Env {
		if img.key(name) == key || img == &bitnami && slices.Contains(bitnamiAliases, key) && apache.key(name) == key {
			names = append(names, name)
		}
	}
	return names
}

func (img *image) logDirs(settings kafkaconf.Properties) []string {
	return kafkaconf.Properties{"": cmp.Or(settings["log.dirs"], settings["log.dir"], img.logDir)}.List("")
}

// Settings returns the server.properties that the image makes at its start.
func (b *Broker) Settings() (kafkaconf.Properties, error) {
	img := b.image()
	settings, err := b.fileSettings()
	if err != nil {
		return nil, err
	}
	set := func(key, variable string) {
		// The images write the value into a file as it is.
		if entries, err := kafkaconf.Parse([]byte("key=" + strings.ReplaceAll(b.Env[variable], "\n", " "))); err == nil && key != "" {
			settings[key] = kafkaconf.Collect(entries)["key"]
		}
	}
	variables := slices.Sorted(maps.Keys(b.Env))
	for _, variable := range variables {
		set(img.key(variable), variable)
	}
	if img == &bitnami {
		for _, variable := range variables {
			if key := apache.key(variable); slices.Contains(bitnamiAliases, key) {
				set(key, variable)
			}
		}
	} else {
		b.addDerived(settings)
	}
	return settings, b.checkSettings(settings)
}

// Surroundings returns what the broker's config providers read: its variables, and the files that it mounts.
func (b *Broker) Surroundings() kafkaconf.Surroundings {
	return kafkaconf.Surroundings{
		LookupEnv: func(name string) (string, bool) {
			value, set := b.Env[name]
			return value, set
		},
		ReadFile: func(file string) ([]byte, error) {
			if here := b.HostPath(file); here != "" {
				return kafkaconf.ReadFile(here)
			}
			return nil, fmt.Errorf("%s is only in the container: mount it from this machine", file)
		},
	}
}

func (b *Broker) fileSettings() (kafkaconf.Properties, error) {
	img := b.image()
	for _, file := range img.ownFiles {
		if _, err := os.Stat(b.HostPath(file)); err == nil {
			return nil, fmt.Errorf("the container %q has its settings in %s, so its image reads no variables: write them as %s variables", b.Service, file, img.prefix)
		}
	}
	if file := b.HostPath(img.baseFile); img.baseFile != "" && file != "" {
		if settings, err := kafkaconf.Read(file); !errors.Is(err, fs.ErrNotExist) {
			return settings, err
		}
	}
	return kafkaconf.Properties{}, nil
}

var advertisedHost = regexp.MustCompile(`://[^:]*:`)

// addDerived adds what the start scripts of Apache and Confluent make of other variables.
func (b *Broker) addDerived(settings kafkaconf.Properties) {
	if told := b.Env["KAFKA_ADVERTISED_LISTENERS"]; b.Env["KAFKA_LISTENERS"] == "" && told != "" {
		settings[kafkaconf.KeyListeners] = advertisedHost.ReplaceAllString(told, "://0.0.0.0:")
	}
	for _, store := range []string{"keystore", "truststore", "key"} {
		variable := "KAFKA_SSL_" + strings.ToUpper(store)
		if file := b.Env[variable+"_FILENAME"]; file != "" {
			settings["ssl."+store+".location"] = secretsDir + file
		}
		if file := b.Env[variable+"_CREDENTIALS"]; file != "" {
			// Without it the store is not opened, and the operator is told.
			if password, err := kafkaconf.ReadFile(b.HostPath(secretsDir + file)); err == nil {
				settings["ssl."+store+".password"] = strings.TrimSpace(string(password))
			}
		}
	}
}

func (b *Broker) checkSettings(settings kafkaconf.Properties) error {
	img, roles := b.image(), settings.List("process.roles")
	listeners, _, err := settings.Listeners()
	switch {
	case settings["zookeeper.connect"] != "" && len(roles) == 0:
		return fmt.Errorf("the container %q uses ZooKeeper, and the other machines would have none: migrate it to KRaft first", b.Service)
	case len(roles) == 0:
		return fmt.Errorf("the container %q does not set %sPROCESS_ROLES, so it runs with its image's defaults, which any variable may switch off: write its settings as variables", b.Service, img.prefix)
	case !slices.Contains(roles, "broker") || !slices.Contains(roles, "controller") || len(settings.List("controller.quorum.voters")) > 1:
		return fmt.Errorf("the container %q is part of a Kafka cluster: Lockstep stands in front of a single broker that is its own controller", b.Service)
	case err != nil:
		return fmt.Errorf("the variables of the container %q: %w", b.Service, err)
	case img == &bitnami && slices.ContainsFunc(listeners, func(l kafkaconf.Listener) bool { return strings.HasPrefix(l.Protocol, "SASL") }):
		return fmt.Errorf("the container %q has a SASL listener, and Bitnami's image writes the logins by itself, so a node cannot get one: change to the image apache/kafka first", b.Service)
	}
	return nil
}

// ClusterID returns the id with which the image formats the broker's disk, "" if it draws one.
func (b *Broker) ClusterID() string {
	return cmp.Or(b.Env["CLUSTER_ID"], b.Env["KAFKA_KRAFT_CLUSTER_ID"], b.Env["KAFKA_CLUSTER_ID"])
}
