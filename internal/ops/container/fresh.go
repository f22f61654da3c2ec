package container

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// Fresh describes a new, empty Kafka in combined KRaft mode (broker and controller).
type Fresh struct {
	Image    string               // empty: the first broker's, with its command and its mounted files
	Settings kafkaconf.Properties // all but log.dirs
	At       kafkaconf.Endpoint   // where its node reaches it
	Files    []string             // of the node's directory
	JAAS     string               // one of them, or empty
	Segments bool                 // its node may create files in its log directory
}

// CheckImage rejects an image that is unsuitable for new brokers, and returns notes for the operator. name is as in Fresh.Image.
func (b *Broker) CheckImage(name string, hasUsers bool) (notes []string, err error) {
	img := b.freshImage(name)
	switch {
	case img == nil || img.data == "" || name == "" && b.call() != nil && b.call().own:
		return nil, fmt.Errorf("--broker-image %q: new brokers need an image of Apache, Confluent or Bitnami with KRaft, or the first broker's if it was made from one", b.imageName(name))
	case img.takesOverrides && hasUsers:
		return nil, fmt.Errorf("--broker-image %q: its script writes the logins by itself, so a node cannot get one: leave the flag out", b.imageName(name))
	case name != "":
		return nil, nil
	}
	for _, m := range b.sharedFiles() {
		notes = append(notes, fmt.Sprintf("The new brokers mount %s too: copy it to their machines first.", Command(m.Source)))
	}
	return notes, nil
}

func (b *Broker) imageName(name string) string { return cmp.Or(name, b.Image) }

func (b *Broker) freshImage(name string) *image {
	if name == "" {
		return b.image()
	}
	return imageNamed(name)
}

// Another returns the Compose file of a machine that has had no broker. Containers in its
// default network find the node by the first broker's names.
func (b *Broker) Another(n Node) ([]byte, error) {
	p := b.newProject(n)
	p.Name = NodeService
	node := p.Services[NodeService]
	networks, ports := map[string]Network{defaultNetwork: {}}, n.ownPorts()
	if n.Broker != nil {
		s, err := b.freshService(n.Broker)
		if err != nil {
			return nil, err
		}
		p.Services[BrokerHost], p.Volumes[brokerVolume], node.DependsOn = s, resource{}, map[string]any{BrokerHost: condition("service_started")}
		p.Configs = s.stopLogFiles(cmp.Or(b.freshImage(n.Broker.Image), apache))
		if s.NetworkMode = node.NetworkMode; !b.HostNetwork {
			s.Networks = []string{privateNetwork}
		}
		if b.sharesLogDir(n.Broker) {
			node.mountLogDir(brokerVolume)
		}
		names := append(slices.Clone(b.Names), n.Alias)
		for _, place := range b.Networks {
			names = append(names, place.Aliases...)
		}
		networks = map[string]Network{defaultNetwork: {Aliases: distinct(names...)}, privateNetwork: {}}
		for _, l := range n.Listeners {
			ports = append(ports, l.port())
		}
	}
	if !b.HostNetwork {
		node.Networks, node.Ports = networks, ports
	}
	return encode(fileHead, p)
}

func (b *Broker) freshService(f *Fresh) (*service, error) {
	img, id := cmp.Or(b.freshImage(f.Image), apache), make([]byte, 16)
	_, _ = rand.Read(id) // it does not fail
	id[0] &= 0x7f        // Kafka's tools take a dash for a flag
	s := &service{Image: b.imageName(f.Image), Restart: restarting, StopGrace: "2m", Options: b.logOptions(),
		Environment: environment{movedMark: new("yes"), "CLUSTER_ID": new(base64.RawURLEncoding.EncodeToString(id))},
		Volumes:     []Mount{{Type: volume, Source: brokerVolume, Target: img.data}}}
	if heap := b.Env["KAFKA_HEAP_OPTS"]; heapOnly.MatchString(heap) {
		s.Environment["KAFKA_HEAP_OPTS"] = &heap
	}
	if f.JAAS != "" {
		s.Environment["KAFKA_OPTS"] = new(jaasOption + f.JAAS)
	}
	if f.Image == "" { // with its agents and plug-ins
		s.Entrypoint, s.Command, s.Volumes = b.Entrypoint, b.Command, append(s.Volumes, b.sharedFiles()...)
		for name, value := range b.Env {
			if img.key(name) == "" && img.aliases[name] == "" && !strings.HasSuffix(name, "CLUSTER_ID") {
				s.Environment[name] = &value
			}
		}
	}
	for name, value := range img.newEnv {
		s.Environment[name] = &value
	}
	s.mountFiles(f.Files)
	settings := maps.Clone(f.Settings)
	if settings[keyLogDirs] = img.data; img.data != usualData {
		settings[keyLogDirs] = path.Join(img.data, "data")
	}
	// The scripts demand a keystore for a listener with SSL in its name. Kafka ignores the case.
	settings[kafkaconf.KeyAdvertised] = strings.ToLower(settings[kafkaconf.KeyAdvertised])
	for key, value := range settings {
		variable, err := img.variable(key)
		if err != nil {
			return nil, err
		}
		s.Environment.setting(variable, value)
	}
	return s, nil
}

// heapOnly matches JVM options that work with any Java version.
var heapOnly = regexp.MustCompile(`^(\s*-(Xm[sx]\w+|XX:(Max|Initial)RAMPercentage=[\d.]+|XX:TieredStopAtLevel=\d))+\s*$`)
