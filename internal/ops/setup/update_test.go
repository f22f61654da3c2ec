package setup

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/internal/ops/container"
)

// fakeEngine has images and containers. deploy/compose-move-check uses a real one.
type fakeEngine struct {
	images     map[string]string // the JSON of their Config
	containers []map[string]any
}

func (e *fakeEngine) run(_ context.Context, _ io.Reader, args ...string) ([]byte, error) {
	last := args[len(args)-1]
	switch args[0] {
	case "ps":
		return []byte(strings.Repeat("id\n", len(e.containers))), nil
	case "inspect":
		return json.Marshal(e.containers)
	case "tag":
		e.images[last] = e.images[args[len(args)-2]]
	case "import":
		label, value, _ := strings.Cut(strings.TrimPrefix(args[2], "LABEL "), "=")
		e.images[last] = `{"Labels": {"` + label + `": "` + value + `"}}`
	case "volume":
		if last == "other_lockstep-data" {
			return nil, errors.New("no such volume")
		}
	case "image":
		if e.images[last] == "" && args[1] == "inspect" {
			return nil, errors.New("no such image")
		}
		return []byte(e.images[last]), nil
	}
	return nil, nil
}

func (e *fakeEngine) start(service, variable string, files ...string) {
	labels := map[string]string{"com.docker.compose.project": "shop", "com.docker.compose.service": service,
		"com.docker.compose.project.config_files": strings.Join(files, ",")}
	e.containers = append(e.containers, map[string]any{"Id": "id", "Config": map[string]any{"Labels": labels, "Env": []string{variable}}})
}

// movedSite is a project after move.sh, and the current directory.
type movedSite struct {
	*site
	engine   *fakeEngine
	options  UpdateOptions
	override string
}

func textOf(file string) string { return string(must(os.ReadFile(file))) }

func newMovedSite(t *testing.T, text, override string) *movedSite {
	s := &movedSite{site: newComposeSite(t, text), override: override, engine: &fakeEngine{images: map[string]string{container.NodeImage: "{}"}}}
	s.Source.Resolve = func(string) ([]string, error) { return []string{"192.0.2.1"}, nil }
	t.Chdir(filepath.Dir(s.Source.File))
	must(Install(InstallOptions{Folder: s.create().file(1, ""), Group: -1}))

	written := s.file(1, container.OverrideFile)
	if !exists(written) {
		written = s.file(1, container.StandaloneFile)
	}
	write(t, override, textOf(written)+"# It replaces c1 at noon\n")

	s.options = UpdateOptions{Config: s.onMachine(1, "etc/lockstep/lockstep.yaml"), Engine: s.engine.run,
		Program: write(t, s.onMachine(1, "usr/local/lib/lockstep/relay"), "program")}
	return s
}

func (s *movedSite) update() string {
	s.t.Helper()
	said, err := Update(s.t.Context(), s.options)
	if err != nil {
		s.t.Fatal(err)
	}
	return said
}

func (s *movedSite) refuses(want string) {
	s.t.Helper()
	before := contents(".")
	_, err := Update(s.t.Context(), s.options)
	wantError(s.t, err, want)
	if !reflect.DeepEqual(before, contents(".")) {
		s.t.Error("the project has changed")
	}
}

func (s *movedSite) edit(file string, pairs ...string) {
	write(s.t, file, strings.NewReplacer(pairs...).Replace(textOf(file)))
}

func (s *movedSite) services() types.Services {
	s.t.Helper()
	return loadCompose(s.t, s.Source.File, s.override).Services
}

// ofRelease returns a file that 1.0.0 has written for shopCompose or runBroker.
func (s *site) ofRelease(name string) string {
	return strings.ReplaceAll(textOf(filepath.Join(releasedFiles, name)), "/ROOT", s.Root)
}

var releasedFiles = must(filepath.Abs("testdata/1.0.0"))

const (
	securedBitnami = `name: shop
services:
  bus:
    image: bitnami/kafka
    environment: {KAFKA_CFG_ZOOKEEPER_CONNECT: k, KAFKA_CFG_LISTENERS: 'SASL_PLAINTEXT://:9092', KAFKA_CFG_SUPER_USERS: 'User:ann',
      KAFKA_CFG_AUTHORIZER_CLASS_NAME: kafka.security.authorizer.AclAuthorizer}
`
	runBroker = `[{"Id": "4f1c", "Name": "/queue", "Config": {"Image": "apache/kafka:4.3.1", "Hostname": "4f1c", "Cmd": ["/etc/kafka/docker/run"]},
 "HostConfig": {"ExtraHosts": ["keeper:10.0.0.1"]}, "NetworkSettings": {"Networks": {"shop": {"Aliases": ["events"]}}}}]`
)

func TestUpdateOfAnUnchangedProjectChangesNothing(t *testing.T) {
	for _, text := range []string{shopCompose, securedBitnami, runBroker,
		"services: {a: {image: apache/kafka}}",
		"services: {a: {image: apache/kafka, network_mode: host}}",
		"services: {a: {image: redpandadata/redpanda}}",
		"services: {a: {image: debezium/kafka, profiles: [bus]}}",
		"services: {a: {image: wurstmeister/kafka, environment: {KAFKA_ZOOKEEPER_CONNECT: k}}}",
		"services: {a: {image: apache/kafka, command: [sh, -c, 'kafka-storage.sh format -t $(k random-uuid); kafka-server-start.sh kraft --override advertised.listeners=PLAINTEXT://a:9092 --override x=y']}}",
	} {
		s := newMovedSite(t, text, container.OverrideFile)
		before := textOf(s.override)
		if said := s.update(); textOf(s.override) != before || strings.Contains(said, "wrote") {
			t.Errorf("%s\nhas become\n%s", before, textOf(s.override))
		}
	}
}

func TestReleaseMayDropAServiceWithoutAnUpdate(t *testing.T) {
	s := newMovedSite(t, shopCompose, container.OverrideFile)
	s.edit(s.Source.File, "  web:", "  site:")

	node := s.services()["lockstep"]
	if got := node.Networks["default"].Aliases; !slices.Equal(got, []string{"kafka-1.example", "queue", "shop-queue"}) {
		t.Errorf("while the broker is down, only %q resolve", got)
	}
	if got := s.services()["queue"].ExtraHosts.AsList("="); !slices.Equal(got, []string{"queue=127.0.0.1"}) {
		t.Errorf("the controller would bind %q", got)
	}
}

func TestUpdateFollowsTheBrokersService(t *testing.T) {
	s := newMovedSite(t, shopCompose, container.OverrideFile)
	s.edit(s.override, "    stop_grace_period: 45s\n", "    mem_limit: 1g # mine\n")
	s.edit(s.Source.File, "queue", "bus", "9999", "9998", "PLAINTEXT:PLAINTEXT", "PLAINTEXT:SSL", "9093", "9094", "DIRS: /data", "DIRS: /new", "HOST://:9092", "HOST://:9095",
		"    container_name:", "    networks: [back]\n    container_name:", "name: shop\n", "name: shop\nnetworks: {back: {}}\n")
	s.engine.images["apache/kafka:4.3.1"] = `{"Entrypoint": ["/first"], "Cmd": ["/start"]}`
	s.refuses("--service")

	s.options.Service = "bus"
	s.refuses("The broker asks for SSL, and the node would serve port")

	s.edit(s.options.Config, "\nbroker:\n", "\nbroker:\n  given_up: [listeners]\n")
	said := s.update()
	broker := s.services()["bus"]
	if !slices.Equal(broker.Command, []string{"/first", "/start"}) || !slices.Equal(published(broker), []string{"127.0.0.1:9998"}) ||
		*broker.Environment["KAFKA_LISTENERS"] != "PLAINTEXT://lockstep-broker:39092,CONTROLLER://bus:9094" {
		t.Errorf("the broker:\n%s", textOf(s.override))
	}
	if node := s.services()["lockstep"]; len(node.Networks) != 2 || len(node.Networks["back"].Aliases) != 3 || !strings.Contains(textOf(s.override), "1g # mine") {
		t.Errorf("the node:\n%s", textOf(s.override))
	}
	if !strings.Contains(said, "now /new") || !strings.Contains(said, "9095 is closed") || !strings.Contains(said, "9092 stays open") || !strings.Contains(said, "29092 does NOT get SSL") {
		t.Errorf("it says:\n%s", said)
	}
}

// The node does not serve the other open listener, so that one could pass for the closed port's successor.
func TestUpdateRefusesAnOpenPortThatTheBrokerHasClosed(t *testing.T) {
	s := newMovedSite(t, shopCompose, container.OverrideFile)
	s.edit(s.Source.File, "HOST://:9092", "HOST://:9095,TOOLS://:9096", "HOST:PLAINTEXT", "HOST:SSL,TOOLS:PLAINTEXT")
	s.refuses("The broker has no port 9092")
}

func TestUpdateFromBitnamisImageToApaches(t *testing.T) {
	s := newMovedSite(t, securedBitnami, container.OverrideFile)
	s.edit(s.Source.File, "bitnami/", "apache/", "KAFKA_CFG_", "KAFKA_", "ann", "bob")
	s.update()

	broker := s.services()["bus"]
	env := broker.Environment.ToMapping()
	if !slices.Equal(broker.Command, []string{"/etc/kafka/docker/run"}) || !strings.HasPrefix(env["KAFKA_LISTENERS"], "LOCKSTEP://lockstep-broker:") ||
		!strings.HasPrefix(env["KAFKA_SUPER_USERS"], "User:bob;User:lockstep-") || !strings.HasPrefix(env["KAFKA_LISTENER_NAME_LOCKSTEP_PLAIN_SASL_JAAS_CONFIG"], "${lockstep:") {
		t.Error(textOf(s.override))
	}
}

func TestUpdateMendsWhatTheLastReleaseWrote(t *testing.T) {
	for _, exchanged := range []bool{false, true} {
		s := newMovedSite(t, shopCompose, container.OverrideFile)
		s.edit(s.Source.File, "  web:", "  site:")
		want := s.services()

		text := s.ofRelease("compose.override.yaml")
		if exchanged {
			text += s.ofRelease("compose.exchange.yaml")
		}
		write(t, s.override, text)
		said := s.update()

		for name, got := range s.services() {
			of := func(c types.ServiceConfig) []any {
				return []any{c.Image, c.PullPolicy, c.DependsOn, c.Entrypoint, c.ExtraHosts, c.Ports, c.Environment["LOCKSTEP_BROKER_FORWARD_CLIENTS"]}
			}
			if !reflect.DeepEqual(of(got), of(want[name])) {
				t.Errorf("%s has %v, want %v", name, of(got), of(want[name]))
			}
		}
		if (s.services()["queue"].Volumes[0].Source != "records") != exchanged || strings.Contains(said, "have no effect") != exchanged || strings.Contains(s.update(), "wrote") {
			t.Errorf("%s\n%s", said, textOf(s.override))
		}
	}
}

func TestUpdateMendsTheFileOfDockerRun(t *testing.T) {
	s := newMovedSite(t, runBroker, "compose.lockstep.yaml")
	want := loadCompose(t, s.override).Services
	node := want["lockstep"]
	node.Logging = nil // an existing service keeps its log driver
	want["lockstep"] = node

	write(t, s.override, s.ofRelease("compose.run.yaml"))
	s.update()
	got := loadCompose(t, s.override).Services
	if !reflect.DeepEqual(got["lockstep"], want["lockstep"]) || !reflect.DeepEqual(got["queue"].ExtraHosts, want["queue"].ExtraHosts) || len(got["queue"].DependsOn) != 1 {
		t.Error(textOf(s.override))
	}
}

func TestUpdateRestoresTheOverrideAndItsEntry(t *testing.T) {
	s := newMovedSite(t, shopCompose, container.OverrideFile)
	s.update()
	write(t, s.override, "services: {web: {restart: always}}")

	s.edit(s.Source.File, "name: shop\n", "name: other\n")
	s.refuses("has no node")
	s.edit(s.Source.File, "name: other\n", "name: shop\n")

	for range 2 {
		write(t, ".env", "RELEASE=2")
		said := s.update()

		options := must(cli.NewProjectOptions(nil, cli.WithEnvFiles(), cli.WithDotEnv, cli.WithConfigFileEnv))
		services := must(options.LoadProject(t.Context())).Services
		if len(services) != 3 || services["web"].Restart != "always" || !strings.Contains(said, ".env: COMPOSE_FILE=") || strings.Contains(s.update(), ".env") {
			t.Errorf("%s\n%s", said, textOf(".env"))
		}
	}
}

func TestUpdateReadsTheFilesOfTheContainers(t *testing.T) {
	s := newMovedSite(t, shopCompose, "compose.lockstep.yaml")
	s.refuses("COMPOSE_FILE")

	more := write(t, must(filepath.Abs("prod.yaml")), "services: {queue: {hostname: prod}}")
	s.engine.start("queue", "BEHIND_LOCKSTEP=yes", s.Source.File, more, must(filepath.Abs(s.override)))
	if said := s.update(); !strings.Contains(said, "add --file") || exists(".env") || !strings.Contains(textOf(s.override), "- prod\n") {
		t.Errorf("%s\n%s", said, textOf(s.override))
	}
}

func TestUpdateLosesNothingThatWasWrittenPastTheNode(t *testing.T) {
	s := newMovedSite(t, shopCompose, container.OverrideFile)
	s.engine.start("queue", "A=b", s.Source.File)
	if said := s.update(); !strings.Contains(said, "lockstep saved") {
		t.Error(said)
	}

	write(t, s.override, textOf(s.override)+textOf(s.file(1, container.ExchangeFile)))
	s.refuses("storage that the override does not mount")

	s = newMovedSite(t, securedBitnami, container.OverrideFile)
	s.engine.start("bus", "A=b", s.Source.File)
	s.refuses("storage that the override does not mount")
}

func TestUpdateAsksForTheMountOfTheRecords(t *testing.T) {
	const asks = "Only the override mounts"

	s := newMovedSite(t, securedBitnami, container.OverrideFile)
	copies := s.onMachine(1, "var/lib/lockstep-records/bitnami/kafka/data")
	if said := s.update(); !strings.Contains(said, asks) || !strings.Contains(said, copies) {
		t.Errorf("without the mount it says:\n%s", said)
	}

	s.edit(s.Source.File, "    image:", "    volumes: ['"+copies+":/bitnami/kafka/data']\n    image:")
	if said := s.update(); strings.Contains(said, asks) {
		t.Errorf("with the mount it says:\n%s", said)
	}
}

func TestUpdateWritesNothingThatWouldNotStart(t *testing.T) {
	s := newMovedSite(t, shopCompose, container.OverrideFile)
	s.edit(s.Source.File, "9092:9092", "9092:19092")
	s.refuses("publishes port 9092")

	s.edit(s.override, "services:\n", "services:\n  gone: {restart: always}\n")
	s.refuses("Compose would refuse")

	s.options.Program = write(t, filepath.Join(t.TempDir(), "lockstep"), "newer")
	s.refuses("init install first")
}

func TestUpdateFollowsTheListOfFiles(t *testing.T) {
	for _, env := range []string{"COMPOSE_FILE=compose.yaml:gone.yaml:new.yaml", "COMPOSE_FILE=renamed.yaml:new.yaml", "COMPOSE_FILE=compose.yaml:new.yaml\nCOMPOSE_FILE=compose.yaml"} {
		s := newMovedSite(t, shopCompose, "compose.lockstep.yaml")
		write(t, "new.yaml", "services: {new: {image: new}}")
		write(t, ".env", env+":compose.lockstep.yaml\n")

		s.update()
		if !strings.HasSuffix(textOf(".env"), "=compose.yaml:new.yaml:compose.lockstep.yaml\n") {
			t.Error(textOf(".env"))
		}
	}
}

func TestNodeTakesNoStaticAddressOfOthers(t *testing.T) {
	const services = "services: {a: {image: apache/kafka, networks: {n: {ipv4_address: 172.20.0.2}}}}\n"
	s := newMovedSite(t, services+"networks: {n: {ipam: {config: [{subnet: 172.20.0.0/24, gateway: 172.20.0.254}]}}}", container.OverrideFile)
	s.edit(s.override, "172.20.0.253", "172.20.0.9")
	s.update()
	if got := s.services()["lockstep"].Networks["n"].Ipv4Address; got != "172.20.0.9" {
		t.Errorf("the node has %q", got)
	}

	s = newMovedSite(t, services+"networks: {n: {external: true}}", container.OverrideFile)
	if len(s.services()["lockstep"].DependsOn) != 1 {
		t.Error("the node may start before the broker")
	}
}

func TestUpdateFindsDeletionThatOnlyTheProjectForbids(t *testing.T) {
	s := newMovedSite(t, shopCompose, container.OverrideFile)
	s.edit(s.Source.File, "KAFKA_NUM_PARTITIONS: 6", `KAFKA_DELETE_TOPIC_ENABLE: "false"`)
	s.refuses("set topics.delete_topic_enable: false")

	s.edit(s.options.Config, "\nbroker:\n", "\nbroker:\n  given_up: [delete.topic.enable]\n")
	s.update()
}
