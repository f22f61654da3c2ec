package setup

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

const shopCompose = `name: shop
services:
  web: {image: shop, depends_on: [queue]}
  queue:
    image: apache/kafka:4.3.1
    container_name: shop-queue
    ports: ["9092:9092", "127.0.0.1:9999:9999"]
    volumes: ["records:/data", "./jaas.conf:/etc/kafka/jaas.conf:ro"]
    healthcheck: {test: kafka-topics.sh --bootstrap-server localhost:9092 --list}
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@queue:9093
      KAFKA_LISTENERS: PLAINTEXT://queue:29092,HOST://:9092,CONTROLLER://queue:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://queue:29092,HOST://kafka-1.example:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_SECURITY_INTER_BROKER_PROTOCOL: PLAINTEXT
      KAFKA_LOG_DIRS: /data
      KAFKA_NUM_PARTITIONS: 6
      KAFKA_OPTS: -Dprice=$$5
volumes: {records: {}}
`

func newComposeSite(t *testing.T, text string) *site {
	s := newSite(t, "")
	s.Image, s.Source.File = container.NodeImage, write(t, filepath.Join(t.TempDir(), "compose.yaml"), text)
	return s
}

// loadCompose reads files as docker compose does.
func loadCompose(t *testing.T, files ...string) *types.Project {
	t.Helper()
	project, err := must(cli.NewProjectOptions(files)).LoadProject(t.Context())
	if err != nil {
		t.Fatalf("%v:\n%s", err, must(os.ReadFile(files[len(files)-1])))
	}
	return project
}

func published(s types.ServiceConfig) (ports []string) {
	for _, p := range s.Ports {
		ports = append(ports, strings.TrimPrefix(p.HostIP+":"+p.Published, ":"))
	}
	return ports
}

func TestMoveOfAContainer(t *testing.T) {
	s := newComposeSite(t, shopCompose).create()
	first := loadCompose(t, s.Source.File, s.file(1, "compose.override.yaml"))
	node, broker := first.Services["lockstep"], first.Services["queue"]
	if _, waits := broker.DependsOn["lockstep"]; !waits || !slices.Equal(published(node), []string{"7400", "7501", "0.0.0.0:29092", "9092"}) {
		t.Errorf("the node lacks the broker's ports, or nobody waits for it: %+v", node)
	}
	if !slices.Equal(published(broker), []string{"127.0.0.1:9999"}) || !slices.Equal(slices.Sorted(maps.Keys(broker.Networks)), []string{"default", "lockstep-private"}) ||
		!strings.Contains(strings.Join(broker.Entrypoint, " "), "--listen :29092 --listen :9092") || !strings.Contains(broker.HealthCheck.Test[1], "localhost:9092") {
		t.Errorf("the broker's neighbours would notice: %+v", broker)
	}
	if broker.Image != "apache/kafka:4.3.1" || broker.Volumes[0].Source != "records" || *broker.Environment["KAFKA_LOG_DIRS"] != "/data" ||
		broker.Environment["KAFKA_SECURITY_INTER_BROKER_PROTOCOL"] != nil ||
		*broker.Environment["KAFKA_LISTENERS"] != "PLAINTEXT://lockstep-broker:39092,CONTROLLER://queue:9093" {
		t.Errorf("the first broker: %+v", broker)
	}
	if cfg := s.config(1); cfg.Broker.BootstrapServer != "lockstep-broker:39092" || cfg.DataDir != "/var/lib/lockstep" || cfg.Listeners[0].Address() != "0.0.0.0:29092" {
		t.Errorf("the first node: %+v", cfg)
	}
	for _, want := range []string{"lockstep doctor --cut-off\n", "lockstep init update", "node-1/move.sh\n", "node-1/exchange.sh\n", `"PLAINTEXT" stays private`} {
		if !strings.Contains(s.steps, want) {
			t.Errorf("the steps lack %q:\n%s", want, s.steps)
		}
	}
	if string(must(os.ReadFile(s.Source.File))) != shopCompose || len(must(os.ReadDir(filepath.Dir(s.Source.File)))) != 1 {
		t.Error("the user's directory has changed")
	}
}

// access returns the lines of a node's configuration that say who reaches its listeners, and where.
func (s *site) access(id int32) string {
	return strings.Join(regexp.MustCompile(`(?m)(?:://kafka|://bus|[A-Z]:[a-z0-9]).*$`).FindAllString(string(must(os.ReadFile(s.file(id, configFile)))), -1), " ")
}

func TestEveryNodeAdvertisesWhatItPublishesAndStaysPrivate(t *testing.T) {
	const private = " T:cluster T:local"
	for name, c := range map[string]struct {
		told, ports, others, want string
		aliased                   bool
	}{
		"unpublished":           {"bus:9092", "", "", ":9092" + private + " T:192.0.2.N", true},
		"on loopback":           {"localhost:9092", "'127.0.0.1:9092:9092'", "", ":9092" + private, false},
		"at another port":       {"localhost:19700", "'19700:9092'", "", ":19700", false},
		"by its name, and open": {"bus:9092", "'9092:9092'", "", ":9092", true},
		"its port is taken":     {"bus:9092", "", "ports: ['9090-9093:9090-9093']", ":9094" + private, false},
		"the machine is in use": {"bus:9092", "", "environment: {DB: 'kafka-1.example:5432'}", ":9092" + private, false},
		"on a private address":  {"kafka-1.example:9092", "'10.1.1.1:9092:9092'", "", ":9092" + private + " T:10.0.0.0/8 T:172.16.0.0/12 T:192.168.0.0/16 T:100.64.0.0/10 T:fc00::/7", false},
	} {
		s := newComposeSite(t, fmt.Sprintf("services:\n  web: {image: web, %s}\n  bus: {image: confluentinc/cp-kafka, ports: [%s], environment: "+
			"{KAFKA_ZOOKEEPER_CONNECT: k, KAFKA_LISTENERS: 'PLAINTEXT://:9092', KAFKA_ADVERTISED_LISTENERS: 'PLAINTEXT://%s'}}", c.others, c.ports, c.told))
		s.Source.Resolve = func(host string) ([]string, error) { return []string{"127.0.1.1", "192.0.2." + host[6:7]}, nil }
		s.create()
		for i, files := range [][]string{{s.Source.File, s.file(1, "compose.override.yaml")}, {s.file(2, "compose.yaml")}} {
			host := s.Names[i]
			if got, want := s.access(int32(i+1)), "://"+host+strings.ReplaceAll(c.want, "N", host[6:7]); got != want {
				t.Errorf("%s: %s has %q, want %q", name, host, got, want)
			}
			node := loadCompose(t, files...).Services["lockstep"]
			port := strconv.Itoa(s.config(int32(i + 1)).AdvertisedListeners[0].Port)
			if last := node.Ports[len(node.Ports)-1]; len(node.Ports) != 3 || last.Published != port || last.Target != 9092 || kafkaconf.IsLoopback(last.HostIP) ||
				strings.Contains(c.want, private) && last.HostIP == "" || (node.Networks["default"] != nil && slices.Contains(node.Networks["default"].Aliases, host)) != c.aliased {
				t.Errorf("%s: %s publishes %q, as %+v", name, host, published(node), node.Networks["default"])
			}
		}
	}
}

func TestNewBrokersAreKafkaWithKRaft(t *testing.T) {
	s := newComposeSite(t, `services:
  bus:
    image: wurstmeister/kafka
    container_name: shop-bus
    volumes: ["./jaas.conf:/jaas.conf"]
    environment: {KAFKA_ZOOKEEPER_CONNECT: keeper, KAFKA_LISTENERS: "SASL_PLAINTEXT://:9092", KAFKA_NUM_PARTITIONS: 6, KAFKA_SASL_ENABLED_MECHANISMS: PLAIN,
      KAFKA_OPTS: -javaagent:/old.jar -Djava.security.auth.login.config=/jaas.conf}`)
	write(t, filepath.Join(filepath.Dir(s.Source.File), "jaas.conf"), "KafkaServer {};")
	s.Names, s.Witness = s.Names[:2], "small.example"
	s.create()
	must(Add(s.Dir, "kafka-4.example", false, s.Certificates))
	exchanged := write(t, filepath.Join(t.TempDir(), "both.yaml"), string(must(os.ReadFile(s.file(1, "compose.override.yaml"))))+string(must(os.ReadFile(s.file(1, "compose.exchange.yaml")))))
	for id, broker := range map[int32]types.ServiceConfig{1: loadCompose(t, s.Source.File, exchanged).Services["bus"],
		2: loadCompose(t, s.file(2, "compose.yaml")).Services["lockstep-broker"], 4: loadCompose(t, s.file(4, "compose.yaml")).Services["lockstep-broker"]} {
		env := broker.Environment
		must(Install(InstallOptions{Folder: s.file(id, ""), Group: -1}))
		jaas := strings.TrimPrefix(*env["KAFKA_OPTS"], "-Djava.security.auth.login.config=")
		if broker.Image != container.DefaultImage || *env["KAFKA_NUM_PARTITIONS"] != "6" || env["KAFKA_ZOOKEEPER_CONNECT"] != nil || *env["KAFKA_PROCESS_ROLES"] != "broker,controller" ||
			strings.Contains(*env["KAFKA_ADVERTISED_LISTENERS"], "SASL") || *env["KAFKA_LOG_DIRS"] != broker.Volumes[0].Target || broker.Volumes[1].Source != jaas ||
			string(must(os.ReadFile(jaas))) != "KafkaServer {};" || mode(jaas) != 0o600 || len(broker.Ports) != 0 {
			t.Errorf("the new broker of node %d: %+v", id, broker)
		}
	}
	if node := loadCompose(t, s.file(4, "compose.yaml")).Services["lockstep"]; !slices.Equal(node.Networks["default"].Aliases, []string{"bus", "shop-bus"}) {
		t.Errorf("the old names do not bootstrap on a new machine: %+v", node)
	}
	if services := loadCompose(t, s.file(3, "compose.yaml")).Services; len(services) != 1 || !slices.Equal(published(services["lockstep"]), []string{"7400", "7501"}) {
		t.Errorf("the witness: %+v", services)
	}
}

func TestSameImageOnAllMachines(t *testing.T) {
	s := newComposeSite(t, strings.Replace(shopCompose, "4.3.1", "3.9.1", 1))
	s.BrokerImage = "apache/kafka:3.9.1"
	broker := loadCompose(t, s.create().file(2, "compose.yaml")).Services["lockstep-broker"]
	if broker.Image != s.BrokerImage || *broker.Environment["KAFKA_OPTS"] != "-Dprice=$5" || len(broker.Volumes) != 2 || !strings.Contains(s.steps, "jaas.conf too") {
		t.Errorf("%+v\n%s", broker, s.steps)
	}
	s = newComposeSite(t, shopCompose)
	s.BrokerImage = "wurstmeister/kafka"
	wantError(t, s.try(), "new brokers need an image of")
}

// Its mounts and its command are the first broker's own, although the image is that of new ones.
func TestFirstBrokerWithTheDefaultImageIsNotCopied(t *testing.T) {
	own := strings.Replace(shopCompose, "    container_name:", "    command: kafka-server-start.sh config/kraft/server.properties\n    container_name:", 1)
	for _, text := range []string{shopCompose, own} {
		s := newComposeSite(t, text).create()
		broker := loadCompose(t, s.file(2, "compose.yaml")).Services["lockstep-broker"]
		exchange := string(must(os.ReadFile(s.file(1, "compose.exchange.yaml"))))
		if len(broker.Volumes) != 1 || broker.Command != nil || strings.Contains(exchange, "jaas.conf") || strings.Contains(exchange, "kafka-server-start") {
			t.Errorf("%+v\n%s", broker, exchange)
		}
	}
}

// Every user of a machine reads the command lines of its containers.
func TestNoPasswordOnACommandLine(t *testing.T) {
	s := newComposeSite(t, "services: {bus: {image: bitnami/kafka, environment: {KAFKA_CFG_ZOOKEEPER_CONNECT: k, KAFKA_CFG_LISTENERS: 'SASL_PLAINTEXT://:9092'}}}").create()
	password := strings.TrimSpace(string(must(os.ReadFile(s.file(1, passwordFile)))))
	command := strings.Join(loadCompose(t, s.Source.File, s.file(1, "compose.override.yaml")).Services["bus"].Command, " ")
	const key = "listener.name.lockstep.plain.sasl.jaas.config"
	if strings.Contains(command, password) || !strings.Contains(command, key+"=${lockstep:") || !strings.Contains(must(kafkaconf.Read(s.file(1, secretsFile)))[key], password) {
		t.Errorf("the broker starts as %s", command)
	}
}

func TestContainerThatMustNotMove(t *testing.T) {
	for want, change := range map[string][2]string{
		"in memory":                  {`volumes: ["records:/data", `, `tmpfs: /data` + "\n    volumes: ["},
		"choose another --raft-port": {"image: shop,", "image: shop, ports: ['7400:80'],"},
		"are internal":               {"name: shop\n", "networks: {default: {internal: true}}\n"},
	} {
		s := newComposeSite(t, strings.Replace(shopCompose, change[0], change[1], 1))
		if err := s.try(); err == nil || !strings.Contains(err.Error(), want) || exists(s.Dir) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

// Compose reads one override by itself, and the user has that already.
func TestOverrideOfTheUserStays(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	write(t, filepath.Join(filepath.Dir(s.Source.File), "compose.override.yaml"), "services: {web: {restart: always}}")
	if script := string(must(os.ReadFile(s.create().file(1, "move.sh")))); !strings.Contains(script, "COMPOSE_FILE=compose.yaml:compose.override.yaml:compose.lockstep.yaml\n") ||
		!strings.Contains(s.steps, "to the project's .env") {
		t.Error(script)
	}
}

// The plan was written by the release with feature level 9.
func TestNodeIsAddedToAnOlderPlan(t *testing.T) {
	s := newComposeSite(t, shopCompose).create()
	write(t, filepath.Join(s.Dir, planFile), string(must(os.ReadFile("testdata/containers-2.json"))))
	must(Add(s.Dir, "kafka-4.example", false, s.Certificates))
	services := loadCompose(t, s.file(4, "compose.yaml")).Services
	if broker := services["lockstep-broker"]; broker.Image != "apache/kafka:4.1.0" || *broker.Environment["KAFKA_NUM_PARTITIONS"] != "6" ||
		!slices.Equal(published(services["lockstep"]), []string{"7400", "7501", "9092"}) || s.access(4) != "://kafka-4.example:9092" {
		t.Errorf("%+v, %s", services, s.access(4))
	}
}

func TestPortOfAnotherProgramIsPassedOver(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	s.Source.InUse = func(port int) bool { return port == 29092 || port == 9092 }

	node := loadCompose(t, s.create().file(2, "compose.yaml")).Services["lockstep"]
	if got := published(node); !slices.Equal(got, []string{"7400", "7501", "0.0.0.0:29093", "9092"}) {
		t.Errorf("the node publishes %q", got)
	}
}

func TestOnlyAnImageOfARegistryIsPulled(t *testing.T) {
	for image, want := range map[string]string{container.NodeImage: "never", "registry.example/lockstep:2": ""} {
		s := newComposeSite(t, shopCompose)
		s.Image = image
		s.create()

		for _, files := range [][]string{{s.Source.File, s.file(1, "compose.override.yaml")}, {s.file(2, "compose.yaml")}} {
			if got := loadCompose(t, files...).Services["lockstep"].PullPolicy; got != want {
				t.Errorf("%s in %s has the policy %q", image, files, got)
			}
		}
	}
}

func TestKeysStayOutOfGit(t *testing.T) {
	s := newComposeSite(t, shopCompose).create()
	file := filepath.Join(s.Dir, ".gitignore")
	if !strings.HasSuffix(string(must(os.ReadFile(file))), "\n*\n") || os.Remove(file) != nil {
		t.Fatal("git would take the keys")
	}

	must(Renew(s.Dir, s.Certificates, ClientNames{}))
	if !exists(file) {
		t.Error("an older directory gets new keys, and no .gitignore")
	}
}

func TestStepsForContainersRunAsPrinted(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	s.Root = ""
	steps := s.create().steps + must(Renew(s.Dir, s.Certificates, ClientNames{}))

	for _, want := range []string{"sudo lockstep members set", "sudo docker compose --file /etc/lockstep/compose.yaml up", "sudo ./lockstep init install node-ID --certificates"} {
		if !strings.Contains(steps, want) {
			t.Errorf("the steps lack %q:\n%s", want, steps)
		}
	}
}

func TestLargeFilesOfIncludeAndExtendsAreRefused(t *testing.T) {
	for _, inner := range []string{"include: [large.yaml]\n", "services: {other: {extends: {file: large.yaml, service: base}}}\n"} {
		s := newComposeSite(t, "include: [parts/inner.yaml]\n"+shopCompose)
		dir := filepath.Join(filepath.Dir(s.Source.File), "parts")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, "inner.yaml"), inner)
		write(t, filepath.Join(dir, "large.yaml"), "services: {base: {image: shop}}\n"+strings.Repeat("# a comment\n", 400_000))

		wantError(t, s.try(), "large.yaml is larger than 4 MiB")
	}
}

func TestLargeFilesOfAProjectAreRefused(t *testing.T) {
	for _, name := range []string{".env", "web.env"} {
		s := newComposeSite(t, strings.Replace(shopCompose, "image: shop,", "image: shop, env_file: web.env,", 1))
		dir := filepath.Dir(s.Source.File)
		write(t, filepath.Join(dir, "web.env"), "A=b\n")
		write(t, filepath.Join(dir, name), strings.Repeat("# a comment\n", 400_000))

		wantError(t, s.try(), name+" is larger than 4 MiB")
	}
}
