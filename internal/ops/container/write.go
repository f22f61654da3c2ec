package container

import (
	"bytes"
	"fmt"
	"path"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"lockstep/internal/ops/kafkaconf"
)

const (
	// NodeService is the name of the node's service. BrokerHost is the host name by which the node reaches its broker.
	NodeService = "lockstep"
	BrokerHost  = "lockstep-broker"
	// DataDir and NodeGroup are the data directory and the group id in the node's image.
	DataDir   = "/var/lib/lockstep"
	NodeGroup = 65532

	// OverrideFile extends the user's Compose file. StandaloneFile is a complete project.
	OverrideFile   = "compose.override.yaml"
	StandaloneFile = "compose.yaml"

	// nodeHost is the name by which the broker's container reaches the node.
	nodeHost       = "lockstep-node"
	defaultNetwork = "default"
	privateNetwork = "lockstep-private"
	nodeVolume     = "lockstep-data"
	brokerVolume   = "kafka-data"
	// migratedVariable is the environment variable that marks a broker as being behind a node.
	migratedVariable = "BEHIND_LOCKSTEP"
	restartPolicy    = "unless-stopped"

	configVariable = "LOCKSTEP_CONFIG"
	// forwardVariable sets broker.forward_clients.
	forwardVariable = "LOCKSTEP_BROKER_FORWARD_CLIENTS"
)

// Node describes the containers of one machine.
type Node struct {
	Image  string
	Config string // the path of lockstep.yaml, whose directory is mounted
	// Alias is the machine's host name, or empty. Containers then resolve that name to the node's container, and skip the published port.
	Alias     string
	Listeners []Listener
	// AdditionalPorts are ports that the node opens besides Listeners, such as its Raft and admin ports.
	AdditionalPorts []int
	// Broker is the machine's new broker, or nil on a witness. On the existing broker's machine, exchange.sh replaces that broker with it.
	Broker *EmptyBroker
}

// Listener is a port of the broker that the node takes over.
type Listener struct {
	Port, HostPort int
	// IsLoopback is true if the listener was reachable only inside the broker's container, and IsPrivate if it was not reachable from
	// other machines. IsRestricted is true if the node limits it with allowed_clients.
	IsLoopback, IsPrivate, IsRestricted bool
}

type project struct {
	Name     string              `yaml:"name,omitempty"`
	Services map[string]*service `yaml:"services"`
	Networks map[string]resource `yaml:"networks,omitempty"`
	Volumes  map[string]resource `yaml:"volumes,omitempty"`
	Configs  map[string]any      `yaml:"configs,omitempty"`
}

type resource struct {
	Name     string `yaml:"name,omitempty"`
	External bool   `yaml:"external,omitempty"`
	Internal bool   `yaml:"internal,omitempty"`
}

type service struct {
	Image       string         `yaml:"image,omitempty"`
	PullPolicy  string         `yaml:"pull_policy,omitempty"`
	Hostname    string         `yaml:"hostname,omitempty"`
	User        string         `yaml:"user,omitempty"`
	GroupAdd    []string       `yaml:"group_add,omitempty,flow"`
	WorkingDir  string         `yaml:"working_dir,omitempty"`
	Entrypoint  []string       `yaml:"entrypoint,omitempty,flow"`
	Command     []string       `yaml:"command,omitempty"`
	Restart     string         `yaml:"restart,omitempty"`
	StopGrace   string         `yaml:"stop_grace_period,omitempty"`
	Profiles    []string       `yaml:"profiles,omitempty,flow"`
	DependsOn   map[string]any `yaml:"depends_on,omitempty"`
	Environment environment    `yaml:"environment,omitempty"`
	NetworkMode any            `yaml:"network_mode,omitempty"`
	Networks    any            `yaml:"networks,omitempty"`
	ExtraHosts  []string       `yaml:"extra_hosts,omitempty"`
	Ports       any            `yaml:"ports,omitempty"`
	Volumes     []Mount        `yaml:"volumes,omitempty"`
	HealthCheck map[string]any `yaml:"healthcheck,omitempty"`
	Options     map[string]any `yaml:",inline"`
}

// environment has nil for a variable that is not set.
type environment map[string]*string

// setProperty sets a variable to a value that is escaped as a Java property, because the image copies it into a properties file.
func (e environment) setProperty(variable, value string) {
	e[variable] = new(strings.TrimPrefix(kafkaconf.Line("key", value), "key="))
}

// taggedValue is a value with the Compose tag !reset or !override, which prevents merging with the user's file.
type taggedValue struct {
	tag   string
	value any
}

func resetTag() taggedValue             { return taggedValue{"!reset", nil} }
func overrideTag(value any) taggedValue { return taggedValue{"!override", value} }

func (t taggedValue) MarshalYAML() (any, error) {
	n := new(yaml.Node)
	err := n.Encode(t.value)
	n.Tag = t.tag
	return n, err
}

func (b *Broker) newProject(n Node) *project {
	p := &project{Services: map[string]*service{NodeService: nodeService(n)}, Networks: map[string]resource{}, Volumes: map[string]resource{nodeVolume: {}}}
	node := p.Services[NodeService]
	node.Options = b.logOptions()
	if !InRegistry(n.Image) {
		node.PullPolicy = "never"
	}

	if b.HostNetwork {
		node.NetworkMode = "host"
		node.Environment[forwardVariable] = new("loopback") // the usual value, "local", would include other machines in the host's subnets
	} else if n.Broker != nil {
		p.Networks[privateNetwork] = resource{}
	}
	return p
}

const fileHeader = "# Written by lockstep init. It needs Compose 2.24.4 or later.\n"

// encodeEscaped returns header and value as a Compose file. Unlike formatYAML, it escapes the dollar signs in values.
func encodeEscaped(header string, value any) ([]byte, error) {
	var root yaml.Node
	if err := root.Encode(value); err != nil {
		return nil, fmt.Errorf("write a Compose file: %w", err)
	}
	escapeDollars(&root)
	return formatYAML(header, &root)
}

func formatYAML(header string, root *yaml.Node) ([]byte, error) {
	out := bytes.NewBufferString(header)
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	if err := encoder.Encode(root); err != nil {
		return nil, fmt.Errorf("write a Compose file: %w", err)
	}
	err := encoder.Close()
	return out.Bytes(), err
}

// escapeDollars prevents Compose's variable interpolation in values. Keys are not interpolated.
func escapeDollars(n *yaml.Node) {
	n.Value = strings.ReplaceAll(n.Value, "$", "$$")
	for i, child := range n.Content {
		if n.Kind != yaml.MappingNode || i%2 == 1 {
			escapeDollars(child)
		}
	}
}

func nodeService(n Node) *service {
	dir := path.Dir(n.Config)
	return &service{Image: n.Image, Command: []string{"serve", "--config", n.Config}, Restart: restartPolicy,
		StopGrace:   "45s", // time for the leadership transfers
		Environment: environment{configVariable: &n.Config, forwardVariable: new("local")},
		Volumes:     []Mount{{Type: bind, Source: dir, Target: dir, ReadOnly: true}, {Type: volume, Source: nodeVolume, Target: DataDir}},
		HealthCheck: map[string]any{"test": []string{"CMD", "lockstep", "status", "--ready", "--config", n.Config},
			"interval": "5s", "timeout": "5s", "retries": 6, "start_period": "180s"}}
}

func condition(name string) map[string]any { return map[string]any{"condition": name} }

// portMapping returns the port mapping that publishes the listener.
func (l Listener) portMapping() Port {
	p := Port{Published: strconv.Itoa(l.HostPort), Target: l.Port}
	if l.IsRestricted {
		// Publish on IPv4 only: Docker proxies IPv6 connections from its own address, which the allowlist would admit.
		p.HostIP = "0.0.0.0"
	}
	return p
}

func (n Node) additionalPortMappings() (all []Port) {
	for _, port := range n.AdditionalPorts {
		all = append(all, Listener{Port: port, HostPort: port}.portMapping())
	}
	return all
}

// mountFiles mounts files of the node's configuration directory into a broker, and adds the group that may read the secrets.
func (s *service) mountFiles(files []string) {
	for _, file := range files {
		s.Volumes = append(s.Volumes, Mount{Type: bind, Source: file, Target: file, ReadOnly: true})
		s.GroupAdd = []string{strconv.Itoa(NodeGroup)}
	}
}
