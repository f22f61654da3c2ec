package container

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

// Broker describes the container of a broker. It is stored as JSON, so that nodes can be added later.
type Broker struct {
	Service    string            `json:"service"` // the Compose service, or the container's name after docker run
	Image      string            `json:"image"`
	Hostname   string            `json:"hostname,omitempty"`
	User       string            `json:"user,omitempty"`
	Entrypoint []string          `json:"entrypoint,omitempty"`
	Command    []string          `json:"command,omitempty"`
	Env        map[string]string `json:"env"`
	Mounts     []Mount           `json:"mounts,omitempty"`
	Ports      []Port            `json:"ports,omitempty"`
	// Names are the host names by which other containers reach the broker.
	Names       []string           `json:"names,omitempty"`
	Networks    map[string]Network `json:"networks,omitempty"`
	HostNetwork bool               `json:"host_network,omitempty"`
	WorkingDir  string             `json:"working_dir,omitempty"`
	// ComposeFiles are the Compose files that define the container. It is empty for a container started with docker run.
	ComposeFiles []string `json:"files,omitempty"`
	// OtherLogDriver is true if the running container has a log driver other than json-file.
	OtherLogDriver bool `json:"other_log_driver,omitempty"`
	// Project is not stored, so it is nil in a Broker that was loaded from JSON.
	Project *Project `json:"-"`

	baseImage        string            // the base image of the service's Dockerfile
	inlineFiles      map[string]string // by path, the files whose text is in the Compose file
	extraHostNames   []string          // the host names in extra_hosts
	hasRestartPolicy bool
	hasLogOptions    bool        // the user has chosen a log driver or its options
	docker           *dockerInfo // nil if Docker was not queried
}

// Mount is a volume, bind mount or tmpfs of a container.
type Mount struct {
	Type     string `json:"type" yaml:"type"`
	Source   string `json:"source,omitempty" yaml:"source,omitempty"` // empty for an anonymous volume
	Target   string `json:"target" yaml:"target"`
	ReadOnly bool   `json:"read_only,omitempty" yaml:"read_only,omitempty"`

	// anonymous is true if Docker generated the volume's name.
	anonymous bool
}

const (
	bind   = "bind"
	volume = "volume"
	tmpfs  = "tmpfs"
)

// Port is a port mapping.
type Port struct {
	HostIP    string `json:"host_ip,omitempty" yaml:"host_ip,omitempty"`
	Published string `json:"published,omitempty" yaml:"published,omitempty"` // empty if Docker chooses the port
	Target    int    `json:"target" yaml:"target"`
	Protocol  string `json:"protocol,omitempty" yaml:"protocol,omitempty"`
}

// Network is the container's aliases and static addresses in one network.
type Network struct {
	Aliases []string `json:"aliases,omitempty" yaml:"aliases,omitempty"`
	IPv4    string   `json:"ipv4,omitempty" yaml:"ipv4_address,omitempty"`
	IPv6    string   `json:"ipv6,omitempty" yaml:"ipv6_address,omitempty"`
}

var (
	inspectStart  = regexp.MustCompile(`^\s*(\[\s*)?\{[^}]*"Id"\s*:`)
	composeKey    = regexp.MustCompile(`(?m)(^|\r)["']?(services|include)["']?\s*:`)
	byteOrderMark = []byte("\xef\xbb\xbf")
)

// IsContainerFile reports whether a file is a Compose file or the output of docker inspect.
func IsContainerFile(raw []byte) bool {
	raw = bytes.TrimPrefix(raw, byteOrderMark)
	return inspectStart.Match(raw) || composeKey.Match(raw)
}

// Source is the input of Read.
type Source struct {
	File    string
	Raw     []byte // the content of File
	Service string // may be empty if the file has only one broker
	Engine  Engine // nil to read only the file
}

// Read parses the broker from a Compose file or docker inspect output, and adds what Docker reports about its container.
func Read(ctx context.Context, s Source) (b *Broker, err error) {
	if raw := bytes.TrimPrefix(s.Raw, byteOrderMark); inspectStart.Match(raw) {
		b, err = readDockerRun(ctx, raw, s)
	} else {
		b, err = readCompose(ctx, s)
	}
	if err != nil {
		return nil, err
	}
	if s.Engine != nil {
		b.Project.HidesClients = s.Engine.hidesClients(ctx)
	}
	return b, b.check()
}

// readDockerRun reads a container started with docker run. Its Compose file will be written to the current directory.
func readDockerRun(ctx context.Context, raw []byte, s Source) (*Broker, error) {
	all, err := readInspect(raw)
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		if s.Engine != nil {
			b.readProcesses(ctx, s.Engine)
		}
	}
	b, err := chooseBroker(all, s.Service)
	if err != nil {
		return nil, err
	}
	if len(b.ComposeFiles) > 0 {
		return nil, fmt.Errorf("the container %q belongs to a Compose project, and Compose would undo the migration: name its file, %s",
			b.Service, b.ComposeFiles[0])
	}
	b.Project = &Project{Name: NodeService}
	b.Project.Dir, err = os.Getwd()
	return b, err
}

func chooseBroker(all []*Broker, service string) (*Broker, error) {
	var names []string
	var found []*Broker
	for _, b := range all {
		if b.Service == service || service == "" && b.looksLikeBroker() && !slices.ContainsFunc(all, b.isJobOf) {
			found = append(found, b)
			names = append(names, fmt.Sprintf("%q", b.Service))
		}
	}
	if i := slices.IndexFunc(all, func(b *Broker) bool { return b.Service == "kafka" }); found == nil && service == "" && i >= 0 {
		return all[i], nil // no image is recognized, so choose the service named kafka
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return nil, fmt.Errorf("several containers run a broker, %s: Lockstep works only with single-node brokers; "+
			"if they are unrelated, choose one with --service", strings.Join(names, ", "))
	case service != "":
		return nil, fmt.Errorf("--service %q: the file has no such service or container", service)
	}
	return nil, errors.New("none of its containers has a known broker's image, Kafka's variables or kafka-server-start.sh in its command: name the broker with --service")
}

func (b *Broker) looksLikeBroker() bool {
	settings, _ := b.Settings() // for the chosen broker, a later call reports the error
	if slices.Equal(settings.List(keyRoles), []string{"controller"}) {
		return false
	}
	// A known image with a custom command usually runs ZooKeeper or one of Kafka's tools.
	return b.startsBroker() || b.hasBrokerVariables() && !strings.Contains(b.startLine(), "zookeeper-server-start")
}

func (b *Broker) startLine() string { return strings.Join(slices.Concat(b.startCommand()), " ") }

// startsBroker reports whether the container's process or command is known to be a broker's.
func (b *Broker) startsBroker() bool {
	if b.docker != nil && b.docker.kafkaCommand != "" || b.invocation() != nil {
		return true
	}
	img := b.knownFamily()
	return img != nil && strings.Contains(b.startLine(), strings.Join(img.command, " "))
}

// isJobOf reports whether b is a helper job of other, such as one that creates topics. A job may have its broker's variables, but it
// depends on that broker and runs a different image or command.
func (b *Broker) isJobOf(other *Broker) bool {
	if b.Project == nil || b.startsBroker() {
		return false
	}
	_, waits := b.Project.model.Services[b.Service].DependsOn[other.Service]
	return waits && other.looksLikeBroker() && (b.Image != other.Image || b.startLine() != other.startLine())
}

// IsMigrated reports whether the broker is already behind a node.
func (b *Broker) IsMigrated() bool { return b.Env[migratedVariable] != "" }

// hasBrokerVariables reports whether the environment sets a broker-only setting, such as the listeners.
func (b *Broker) hasBrokerVariables() bool {
	return slices.ContainsFunc([]string{keyRoles, kafkaconf.KeyListeners, kafkaconf.KeyAdvertised, "advertised.host.name"},
		func(key string) bool { return b.variablesFor(key) != nil })
}

var setsListeners = regexp.MustCompile(`KAFKA_\w*LISTENERS=`)

// check rejects a container that the generated files could not put behind a node.
func (b *Broker) check() error {
	const advice = "run init while the broker runs, without --offline and with access to Docker, " +
		"or give the container a command that runs kafka-server-start.sh with its settings file"
	img := b.family()
	byScript := img.flags == nil && !b.TakesArguments()
	switch {
	case img.unsupportedTags != nil && img.name.MatchString(b.Image) && img.unsupportedTags.MatchString(b.Image):
		return fmt.Errorf("the image %s has a Kafka before 2.5, which Lockstep does not support: "+
			"upgrade the broker to 2.5 or later first", b.Image)
	case b.Service == NodeService || b.IsMigrated():
		return fmt.Errorf("the container %q is already behind a node, or has the name of the node's service: "+
			"to add a node to a cluster, use lockstep init add", b.Service)
	case !b.HostNetwork && len(b.Networks) == 0:
		return fmt.Errorf("the container %q has a network_mode that is neither host nor bridge: give it a network of its own", b.Service)
	case byScript && b.knownFamily() == nil && !b.hasBrokerVariables():
		return fmt.Errorf("the image of the container %q is not known, and neither a variable nor its command sets its listeners: %s; "+
			"for a broker that is not Kafka, see docs/start/systemd.md#configure-a-cluster-by-hand", b.Service, advice)
	case byScript && setsListeners.MatchString(b.startLine()):
		return fmt.Errorf("the command of the container %q sets its listeners, and would override the new ones: %s", b.Service, advice)
	}
	return nil
}

// mountOf returns the innermost mount that contains a path of the container, or nil if there is none.
func (b *Broker) mountOf(file string) (deepest *Mount) {
	for i := range b.Mounts {
		m := &b.Mounts[i]
		if isWithin(file, m.Target) && (deepest == nil || len(path.Clean(m.Target)) > len(path.Clean(deepest.Target))) {
			deepest = m
		}
	}
	return deepest
}

func isWithin(file, dir string) bool {
	return strings.HasPrefix(path.Clean(file)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
}

// HostPath translates a path of the container to a path on this machine. It returns "" if the path is not on a bind mount.
func (b *Broker) HostPath(file string) string {
	m := b.mountOf(file)
	if m == nil || m.Type != bind {
		return ""
	}
	return filepath.Join(m.Source, strings.TrimPrefix(path.Clean(file), path.Clean(m.Target)))
}

// ReadFile returns a file of the container.
func (b *Broker) ReadFile(file string) (raw []byte, err error) {
	err = fmt.Errorf("%s is only in the container: mount it from this machine, or run init with access to Docker (%w)",
		file, fs.ErrNotExist)
	if text, ok := b.inlineFiles[path.Clean(file)]; ok {
		return []byte(text), nil
	}
	if here := b.HostPath(file); here != "" {
		raw, err = smallfile.Read(here)
	}
	if err != nil && b.docker != nil && b.docker.readFile != nil {
		return b.docker.readFile(file)
	}
	return raw, err
}

// IsKnownAs reports whether host is a container-local name or address of the broker, which other machines cannot reach.
func (b *Broker) IsKnownAs(host string) bool {
	names := slices.Clone(b.Names)
	for _, attachment := range b.Networks {
		names = append(append(names, attachment.Aliases...), attachment.IPv4, attachment.IPv6)
	}
	if b.docker != nil {
		names = append(append(names, b.docker.addresses...), b.docker.hostname)
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, host) })
}

// PublishedAddress returns the host address of a container port. Its port is 0 if it is not published, or if Docker chooses it.
func (b *Broker) PublishedAddress(port int) kafkaconf.Endpoint {
	if b.HostNetwork {
		return kafkaconf.Endpoint{Port: port}
	}
	for _, p := range b.Ports {
		var number int
		if _, err := fmt.Sscan(p.Published, &number); p.TargetsTCP(port) && err == nil {
			return kafkaconf.Endpoint{Host: p.HostIP, Port: number}
		}
	}
	return kafkaconf.Endpoint{}
}

// TargetsTCP reports whether p publishes the given TCP port of the container.
func (p Port) TargetsTCP(tcpPort int) bool {
	return p.Target == tcpPort && (p.Protocol == "" || p.Protocol == "tcp")
}
