package setup

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/configs"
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
	s.Image, s.Source.File = "lockstep:1", write(t, filepath.Join(t.TempDir(), "compose.yaml"), text)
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
		ports = append(ports, p.Published)
	}
	return ports
}

func TestMoveOfAContainer(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	if err := s.try(); err != nil {
		t.Fatal(err)
	}
	first := loadCompose(t, s.Source.File, filepath.Join(s.Dir, "node-1/compose.override.yaml"))
	node, broker := first.Services["lockstep"], first.Services["queue"]
	if !slices.Equal(published(node), []string{"9092", "7400", "7501"}) || !slices.Equal(node.Networks["default"].Aliases, []string{"queue", "shop-queue"}) {
		t.Errorf("the node lacks the broker's port or its names: %+v", node)
	}
	if !slices.Equal(published(broker), []string{"9999"}) || !slices.Equal(slices.Collect(maps.Keys(broker.Networks)), []string{"lockstep-private"}) {
		t.Errorf("clients reach the broker: %+v", broker)
	}
	if broker.Image != "apache/kafka:4.3.1" || broker.Volumes[0].Source != "records" || *broker.Environment["KAFKA_LOG_DIRS"] != "/data" ||
		!strings.HasSuffix(broker.HealthCheck.Test[3], "/39092") || broker.Environment["KAFKA_SECURITY_INTER_BROKER_PROTOCOL"] != nil ||
		*broker.Environment["KAFKA_LISTENERS"] != "PLAINTEXT://:39092,CONTROLLER://queue:9093" {
		t.Errorf("the first broker: %+v", broker)
	}
	cfg := must(configs.Load(filepath.Join(s.Dir, "node-1", configFile), nil, nil))
	if cfg.Broker.BootstrapServer != "lockstep-broker:39092" || cfg.DataDir != "/var/lib/lockstep" ||
		cfg.Listeners[0].Address() != "0.0.0.0:29092" || cfg.AdvertisedListeners[0].Address() != "queue:29092" {
		t.Errorf("the first node: %+v", cfg)
	}
	for _, want := range []string{"--broker 127.0.0.1:9092", "cp -n ", "jaas.conf too", `"PLAINTEXT" is not published`} {
		if !strings.Contains(s.steps, want) {
			t.Errorf("the steps lack %q:\n%s", want, s.steps)
		}
	}
	if string(must(os.ReadFile(s.Source.File))) != shopCompose || len(must(os.ReadDir(filepath.Dir(s.Source.File)))) != 1 {
		t.Error("the user's directory has changed")
	}
}

func TestNewMachinesGetAWholeComposeFile(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	s.Names, s.Witness = s.Names[:2], "small.example"
	if err := s.try(); err != nil {
		t.Fatal(err)
	}
	must(Add(s.Dir, "kafka-4.example", false, s.Certificates))
	for _, folder := range []string{"node-2", "node-4"} {
		services := loadCompose(t, filepath.Join(s.Dir, folder, "compose.yaml")).Services
		node, broker := services["lockstep"], services["queue"]
		if len(services) != 2 || !slices.Equal(published(node), []string{"29092", "9092", "7400", "7501"}) || len(broker.Ports) != 0 {
			t.Errorf("%s publishes %q and %q", folder, published(node), published(broker))
		}
		env := broker.Environment
		if *env["KAFKA_NUM_PARTITIONS"] != "6" || *env["KAFKA_OPTS"] != "-Dprice=$5" || env["KAFKA_SECURITY_INTER_BROKER_PROTOCOL"] != nil ||
			*env["KAFKA_LOG_DIRS"] != "/var/lib/kafka/data" || len(broker.Volumes) != 2 || broker.Volumes[1].Target != "/var/lib/kafka/data" {
			t.Errorf("the broker of %s: %+v", folder, broker)
		}
	}
	if services := loadCompose(t, filepath.Join(s.Dir, "node-3/compose.yaml")).Services; len(services) != 1 || !slices.Equal(published(services["lockstep"]), []string{"7400", "7501"}) {
		t.Errorf("the witness: %+v", services)
	}
}

func TestContainerThatMustNotMove(t *testing.T) {
	for want, change := range map[string][2]string{
		"on no volume":   {"records:/data", "records:/records"},
		"needs no login": {"HOST:PLAINTEXT", "HOST:SASL_PLAINTEXT"},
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
	own := write(t, filepath.Join(filepath.Dir(s.Source.File), "compose.override.yaml"), "services: {web: {restart: always}}")
	if err := s.try(); err != nil || !strings.Contains(s.steps, "COMPOSE_FILE="+s.Source.File+":"+own+":compose.lockstep.yaml") {
		t.Errorf("%v:\n%s", err, s.steps)
	}
}
