// Package container reads a broker that runs in a container, from a Compose file or from the output of
// docker inspect. It writes the Compose files that put a node in front of it.
//
// The node takes the broker's networks, names and published ports. The broker moves to a network that
// it shares with its node alone. They share no network namespace: the restart of one would cut the other off.
package container

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// Broker is the container of a broker. Its JSON is stored, for the nodes that are added later.
type Broker struct {
	Service    string            `json:"service"` // or the container's name
	Image      string            `json:"image"`
	Hostname   string            `json:"hostname,omitempty"`
	User       string            `json:"user,omitempty"`
	Entrypoint []string          `json:"entrypoint,omitempty"`
	Command    []string          `json:"command,omitempty"`
	Env        map[string]string `json:"env"`
	Mounts     []Mount           `json:"mounts,omitempty"`
	Ports      []Port            `json:"ports,omitempty"`
	// Names are those by which other containers reach it, on all its networks.
	Names       []string           `json:"names,omitempty"`
	Networks    map[string]Network `json:"networks,omitempty"`
	HostNetwork bool               `json:"host_network,omitempty"`
	HealthCheck bool               `json:"health_check,omitempty"`
	// Files are the Compose files that describe it; none for a container of docker run.
	Files []string `json:"files,omitempty"`

	// passed are the variables of .env and of the shell. Compose fills in one that has no value from there.
	passed map[string]string
}

// Mount is a volume or a path of the machine in the container.
type Mount struct {
	Type     string `json:"type" yaml:"type"`
	Source   string `json:"source,omitempty" yaml:"source,omitempty"` // empty for an anonymous volume
	Target   string `json:"target" yaml:"target"`
	ReadOnly bool   `json:"read_only,omitempty" yaml:"read_only,omitempty"`
}

// Types of mounts.
const (
	bind   = "bind"
	volume = "volume"
	tmpfs  = "tmpfs"
)

// Port is a published port.
type Port struct {
	HostIP    string `json:"host_ip,omitempty" yaml:"host_ip,omitempty"`
	Published string `json:"published,omitempty" yaml:"published,omitempty"` // empty: the engine chooses
	Target    int    `json:"target" yaml:"target"`
	Protocol  string `json:"protocol,omitempty" yaml:"protocol,omitempty"`
}

// Network is the container's place in a network.
type Network struct {
	Aliases []string `json:"aliases,omitempty" yaml:"aliases,omitempty"`
	IPv4    string   `json:"ipv4,omitempty" yaml:"ipv4_address,omitempty"`
	IPv6    string   `json:"ipv6,omitempty" yaml:"ipv6_address,omitempty"`
}

var (
	inspectStart = regexp.MustCompile(`^\s*(\[\s*)?\{[^}]*"Id"\s*:`)
	composeKey   = regexp.MustCompile(`(?m)^["']?(services|include)["']?\s*:`)
	byteOrder    = []byte("\xef\xbb\xbf")
)

// Describes reports whether a file is a Compose file or the output of docker inspect.
func Describes(raw []byte) bool {
	raw = bytes.TrimPrefix(raw, byteOrder)
	return inspectStart.Match(raw) || composeKey.Match(raw)
}

// Read returns the broker that such a file describes. service may be empty if it has only one.
func Read(ctx context.Context, file string, raw []byte, service string) (b *Broker, err error) {
	var all []*Broker
	if raw = bytes.TrimPrefix(raw, byteOrder); inspectStart.Match(raw) {
		all, err = readInspect(raw)
	} else {
		all, err = readCompose(ctx, file)
	}
	if err != nil {
		return nil, err
	}
	if b, err = choose(all, service); err != nil {
		return nil, err
	}
	if len(b.Files) > 0 && inspectStart.Match(raw) {
		return nil, fmt.Errorf("the container %q belongs to a Compose project, which would undo the move: name its file, %s", b.Service, b.Files[0])
	}
	for _, target := range b.image().volumes {
		if !slices.ContainsFunc(b.Mounts, func(m Mount) bool { return path.Clean(m.Target) == target }) {
			b.Mounts = append(b.Mounts, Mount{Type: volume, Target: target})
		}
	}
	return b, b.check()
}

func choose(all []*Broker, service string) (*Broker, error) {
	var names []string
	var found []*Broker
	for _, b := range all {
		if b.Service == service || service == "" && b.looksLikeKafka() {
			found, names = append(found, b), append(names, fmt.Sprintf("%q", b.Service))
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return nil, fmt.Errorf("it has several containers with Kafka, %s: Lockstep stands in front of single brokers; if they are unrelated, choose one with --service", strings.Join(names, ", "))
	case service != "":
		return nil, fmt.Errorf("--service %q: it has no such service or container", service)
	}
	return nil, errors.New("none of its containers is set up as a Kafka broker by variables such as KAFKA_PROCESS_ROLES or KAFKA_CFG_PROCESS_ROLES: name it with --service")
}

// check refuses a container that the files of this package would not move.
func (b *Broker) check() error {
	switch {
	case b.Image == "":
		return fmt.Errorf("the service %q names no image, and the other machines need one: give it an image beside its build", b.Service)
	case b.Service == NodeService || b.Env[movedMark] != "":
		return fmt.Errorf("the container %q stands behind a node already, or has that name: lockstep init add adds a node to a cluster", b.Service)
	case !b.HostNetwork && len(b.Networks) == 0:
		return fmt.Errorf("the container %q has a network_mode that is neither host nor bridge: give it a network of its own", b.Service)
	}
	if word := slices.Concat(b.Entrypoint, b.Command); strings.Contains(strings.Join(word, " "), "kafka-server-start") {
		return fmt.Errorf("the container %q starts Kafka by a command of its own, which reads no variables: use the image's command", b.Service)
	}
	return nil
}

// holder returns the mount that has a path of the container, nil if the container's own file system has it.
func (b *Broker) holder(file string) (deepest *Mount) {
	for i := range b.Mounts {
		m := &b.Mounts[i]
		if below(file, m.Target) && (deepest == nil || len(path.Clean(m.Target)) > len(path.Clean(deepest.Target))) {
			deepest = m
		}
	}
	return deepest
}

func below(file, dir string) bool {
	return strings.HasPrefix(path.Clean(file)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
}

// HostPath returns where a path of the container is on this machine, "" if it is not mounted from there.
func (b *Broker) HostPath(file string) string {
	m := b.holder(file)
	if m == nil || m.Type != bind {
		return ""
	}
	return filepath.Join(m.Source, strings.TrimPrefix(path.Clean(file), path.Clean(m.Target)))
}

// Published returns where this machine reaches a port of the container. Its port is 0 if nowhere, or if
// only the engine knows.
func (b *Broker) Published(port int) kafkaconf.Endpoint {
	if b.HostNetwork {
		return kafkaconf.Endpoint{Port: port}
	}
	for _, p := range b.Ports {
		var number int
		if _, err := fmt.Sscan(p.Published, &number); p.is(port) && err == nil {
			return kafkaconf.Endpoint{Host: p.HostIP, Port: number}
		}
	}
	return kafkaconf.Endpoint{}
}

func (p Port) is(tcpPort int) bool {
	return p.Target == tcpPort && (p.Protocol == "" || p.Protocol == "tcp")
}

// CheckStorage refuses a broker that would lose its records with its container, which the move replaces.
// It returns notes for the operator.
func (b *Broker) CheckStorage(settings kafkaconf.Properties) (notes []string, err error) {
	img := b.image()
	for _, dir := range slices.Concat(img.logDirs(settings), settings.List("metadata.log.dir")) {
		switch m := b.holder(dir); {
		case m == nil || m.Type == tmpfs:
			return nil, fmt.Errorf("the broker keeps its records in %s, which is on no volume, and the move replaces its container: "+
				"stop it, copy that directory out with docker cp, mount the copy there, and start it again", dir)
		case m.Type == volume && m.Source == "":
			notes = append(notes, fmt.Sprintf("The broker's %s is on an anonymous volume. The move keeps it, but after docker compose down the broker starts empty.", dir))
		}
	}
	return notes, nil
}
