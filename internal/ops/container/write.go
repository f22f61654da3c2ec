package container

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"lockstep/internal/ops/kafkaconf"
)

const (
	// NodeService is the node's service, and BrokerHost the name by which it reaches its broker.
	NodeService = "lockstep"
	BrokerHost  = "lockstep-broker"
	// DataDir and NodeGroup are those of the node's image.
	DataDir   = "/var/lib/lockstep"
	NodeGroup = 65532

	// OverrideFile adds to the user's Compose file. WholeFile stands alone.
	OverrideFile = "compose.override.yaml"
	WholeFile    = "compose.yaml"

	defaultNetwork = "default"
	privateNetwork = "lockstep-private"
	nodeVolume     = "lockstep-data"
	brokerVolume   = "kafka-data"
	// movedMark is a variable of a broker that stands behind a node.
	movedMark = "BEHIND_LOCKSTEP"
)

// Node is what one machine runs.
type Node struct {
	Image  string
	Config string // its directory is mounted
	// First is the machine of the broker in service. A Witness has no broker.
	First, Witness bool
	// ListenerPorts are the broker's ports that the node takes, and OwnPorts its others.
	ListenerPorts, OwnPorts []int
	// The broker gets the settings of Lines, loses those of Unset, and then listens at BrokerPort.
	Lines       kafkaconf.Properties
	Unset       []string
	BrokerPort  int
	BrokerFiles []string // of the node's directory
}

type project struct {
	Name     string              `yaml:"name,omitempty"`
	Services map[string]*service `yaml:"services"`
	Networks map[string]resource `yaml:"networks,omitempty"`
	Volumes  map[string]resource `yaml:"volumes,omitempty"`
}

type resource struct {
	External bool `yaml:"external,omitempty"`
}

type service struct {
	Image       string             `yaml:"image,omitempty"`
	Hostname    string             `yaml:"hostname,omitempty"`
	User        string             `yaml:"user,omitempty"`
	Entrypoint  []string           `yaml:"entrypoint,omitempty"`
	Command     []string           `yaml:"command,omitempty,flow"`
	Restart     string             `yaml:"restart,omitempty"`
	StopGrace   string             `yaml:"stop_grace_period,omitempty"`
	DependsOn   []string           `yaml:"depends_on,omitempty,flow"`
	Environment map[string]*string `yaml:"environment,omitempty"` // nil: not set
	NetworkMode any                `yaml:"network_mode,omitempty"`
	Networks    any                `yaml:"networks,omitempty"`
	Ports       any                `yaml:"ports,omitempty"`
	Volumes     []Mount            `yaml:"volumes,omitempty"`
	HealthCheck map[string]any     `yaml:"healthcheck,omitempty"`
}

// tagged is a value with one of Compose's tags, which say that it is not merged with the user's.
type tagged struct {
	tag   string
	value any
}

func (t tagged) MarshalYAML() (any, error) {
	n := new(yaml.Node)
	err := n.Encode(t.value)
	n.Tag = t.tag
	return n, err
}

// File returns the name of a machine's Compose file.
func (b *Broker) File(first bool) string {
	if first && len(b.Files) > 0 {
		return OverrideFile
	}
	return WholeFile
}

// Compose returns a machine's Compose file.
func (b *Broker) Compose(n Node) ([]byte, error) {
	p := &project{Services: map[string]*service{NodeService: b.nodeService(n)},
		Networks: map[string]resource{}, Volumes: map[string]resource{nodeVolume: {}}}
	head := "# Written by lockstep init. It needs Compose 2.24.4 or later.\n"
	if b.File(n.First) == WholeFile {
		p.Name = NodeService
	} else {
		head += "# Without this file, Compose would give the broker its ports back, and clients would write past the node.\n"
	}
	if !n.Witness {
		if err := b.addBroker(p, n); err != nil {
			return nil, err
		}
	}
	var root yaml.Node
	if err := root.Encode(p); err != nil {
		return nil, fmt.Errorf("write a Compose file: %w", err)
	}
	escapeDollars(&root)
	out := bytes.NewBufferString(head)
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	if err := encoder.Encode(&root); err != nil {
		return nil, fmt.Errorf("write a Compose file: %w", err)
	}
	err := encoder.Close()
	return out.Bytes(), err
}

// escapeDollars keeps Compose from reading values as variables. It reads none in keys.
func escapeDollars(n *yaml.Node) {
	n.Value = strings.ReplaceAll(n.Value, "$", "$$")
	for i, child := range n.Content {
		if n.Kind != yaml.MappingNode || i%2 == 1 {
			escapeDollars(child)
		}
	}
}

func (b *Broker) nodeService(n Node) *service {
	dir := path.Dir(n.Config)
	s := &service{Image: n.Image, Command: []string{"serve", "--config", n.Config}, Restart: "unless-stopped",
		StopGrace:   "45s", // to hand over leadership first
		Environment: map[string]*string{"LOCKSTEP_CONFIG": &n.Config},
		Volumes:     []Mount{{Type: bind, Source: dir, Target: dir, ReadOnly: true}, {Type: volume, Source: nodeVolume, Target: DataDir}},
		HealthCheck: map[string]any{"test": []string{"CMD", "lockstep", "status", "--ready", "--config", n.Config},
			"interval": "5s", "timeout": "5s", "retries": 6, "start_period": "180s"}}
	if !n.Witness {
		s.DependsOn = []string{b.Service}
	}
	if b.HostNetwork {
		s.NetworkMode = "host"
		return s
	}
	var ports []Port
	same := n.OwnPorts
	networks := map[string]Network{defaultNetwork: {}}
	if n.First {
		ports, _ = b.splitPorts(n)
		networks = maps.Clone(b.Networks)
		for name, place := range networks {
			place.Aliases = distinct(slices.Concat(place.Aliases, b.Names)...)
			networks[name] = place
		}
	} else if !n.Witness {
		same = slices.Concat(n.ListenerPorts, same)
	}
	for _, port := range same {
		ports = append(ports, Port{Published: strconv.Itoa(port), Target: port})
	}
	if !n.Witness {
		networks[privateNetwork] = Network{}
	}
	s.Ports, s.Networks = ports, networks
	return s
}

// splitPorts returns the published ports that go to the node, and those that stay, such as that of JMX.
func (b *Broker) splitPorts(n Node) (node, broker []Port) {
	broker = []Port{}
	for _, p := range b.Ports {
		if slices.ContainsFunc(n.ListenerPorts, p.is) {
			node = append(node, p)
		} else {
			broker = append(broker, p)
		}
	}
	return node, broker
}

func (b *Broker) addBroker(p *project, n Node) error {
	s := &service{Environment: map[string]*string{movedMark: new("yes")}}
	override := b.File(n.First) == OverrideFile
	if p.Services[b.Service] = s; !override {
		b.describe(p, s, n.First)
	}
	if !n.First {
		n.Lines = maps.Clone(n.Lines)
		n.Lines["log.dirs"], n.Unset = b.image().newLogDir, slices.Concat(n.Unset, []string{"log.dir", "metadata.log.dir"})
	}
	if err := b.setLines(s, n); err != nil {
		return err
	}
	for _, file := range n.BrokerFiles {
		s.Volumes = append(s.Volumes, Mount{Type: bind, Source: file, Target: file, ReadOnly: true})
	}
	if b.HealthCheck { // the old one asks a port that is now the node's
		s.HealthCheck = map[string]any{"test": []string{"CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/" + strconv.Itoa(n.BrokerPort)}}
	}
	if b.HostNetwork {
		s.NetworkMode = "host"
		return nil
	}
	// It keeps its names there, because its controller is known by one of them.
	names := slices.Concat(b.Names, []string{BrokerHost})
	for _, place := range b.Networks {
		names = append(names, place.Aliases...)
	}
	p.Networks[privateNetwork], s.Networks = resource{}, map[string]Network{privateNetwork: {Aliases: distinct(names...)}}
	_, ports := b.splitPorts(n)
	if override {
		s.NetworkMode, s.Networks, s.Ports = tagged{"!reset", nil}, tagged{"!override", s.Networks}, tagged{"!override", ports}
	} else if n.First && len(ports) > 0 {
		s.Ports = ports
	}
	return nil
}

// describe writes what an override takes from the user's file. Only the first machine has the old volumes.
func (b *Broker) describe(p *project, s *service, first bool) {
	s.Image, s.Hostname, s.Entrypoint, s.Command, s.Restart = b.Image, b.Hostname, b.Entrypoint, b.Command, "unless-stopped"
	for name, value := range b.Env {
		s.Environment[name] = &value
	}
	if user, _, _ := strings.Cut(b.User, ":"); first || user == "root" || user == "0" { // a new volume belongs to the image's user
		s.User = b.User
	}
	if !first {
		p.Volumes[brokerVolume] = resource{}
		s.Volumes = append(b.SharedFiles(), Mount{Type: volume, Source: brokerVolume, Target: b.image().data})
		return
	}
	s.Volumes = slices.Clone(b.Mounts)
	for _, m := range b.Mounts {
		if m.Type == volume && m.Source != "" {
			p.Volumes[m.Source] = resource{External: true}
		}
	}
	for name := range b.Networks {
		p.Networks[name] = resource{External: name != defaultNetwork}
	}
}

// SharedFiles returns the paths of the first machine that the others need too, such as keystores.
func (b *Broker) SharedFiles() []Mount {
	settings, _ := b.Settings() // they were checked when the broker was read
	img := b.image()
	data := slices.Concat(img.logDirs(settings), settings.List("metadata.log.dir"), []string{img.data})
	return slices.DeleteFunc(slices.Clone(b.Mounts), func(m Mount) bool {
		return m.Type != bind || strings.HasSuffix(m.Target, ".sock") || slices.ContainsFunc(data, func(dir string) bool { return below(dir, m.Target) })
	})
}

func (b *Broker) setLines(s *service, n Node) error {
	inFile, _ := b.fileSettings() // they were checked when the broker was read
	for _, key := range n.Unset {
		stays := inFile[key] != ""
		for _, variable := range b.variables(key) {
			if delete(s.Environment, variable); b.File(n.First) == OverrideFile {
				s.Environment[variable], stays = nil, stays || b.passed[variable] != ""
			}
		}
		if stays && n.First {
			return fmt.Errorf("the broker cannot keep %s behind a node, and a Compose file cannot take it away: delete it in .env or in the broker's file", key)
		}
	}
	for key, value := range n.Lines {
		variable, err := b.image().variable(key)
		if err != nil {
			return err
		}
		for _, name := range append(b.variables(key), variable) {
			s.Environment[name] = new(strings.TrimPrefix(kafkaconf.Line("key", value), "key="))
		}
	}
	if b.image() == &bitnami {
		s.Environment["ALLOW_PLAINTEXT_LISTENER"] = new("yes") // TLS ends at the node
	}
	return nil
}
