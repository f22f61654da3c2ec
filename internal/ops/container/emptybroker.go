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

// EmptyBroker describes a new, empty Kafka in combined KRaft mode (broker and controller).
type EmptyBroker struct {
	Image    string               // if empty, the first broker's image, command and mounted files are used
	Settings kafkaconf.Properties // all settings except log.dirs
	At       kafkaconf.Endpoint   // the address to which its node connects
	Files    []string             // files in the node's configuration directory that the broker mounts
	JAAS     string               // the JAAS file in Files, or empty
	Segments bool                 // the node may write segment files into the broker's log directory
}

// CheckImage rejects an image that is unsuitable for new brokers, and returns notes for the operator. name is as in EmptyBroker.Image.
func (b *Broker) CheckImage(name string, hasUsers bool) (notes []string, err error) {
	img := b.emptyBrokerImage(name)
	switch {
	case img == nil || img.data == "" || name == "" && b.invocation() != nil && b.invocation().direct:
		return nil, fmt.Errorf("--broker-image %q: new brokers need an image of Apache, Confluent or Bitnami with KRaft, "+
			"or the first broker's image if it is based on one of these", b.imageName(name))
	case img.takesOverrides && hasUsers:
		return nil, fmt.Errorf("--broker-image %q: the image's start script overwrites the JAAS settings, "+
			"so the node cannot get a login: leave the flag out", b.imageName(name))
	case name != "":
		return nil, nil
	}
	for _, m := range b.sharedFiles() {
		notes = append(notes, fmt.Sprintf("The new brokers mount %s too: copy it to their machines first.", Command(m.Source)))
	}
	return notes, nil
}

func (b *Broker) imageName(name string) string { return cmp.Or(name, b.Image) }

// emptyBrokerImage returns the family of the image name, or of the first broker's image if name is empty.
func (b *Broker) emptyBrokerImage(name string) *image {
	if name == "" {
		return b.image()
	}
	return imageNamed(name)
}

// OtherCompose returns the Compose file for a machine other than the first. Its node has the first broker's names as aliases.
func (b *Broker) OtherCompose(n Node) ([]byte, error) {
	p := b.newProject(n)
	p.Name = NodeService
	node := p.Services[NodeService]
	networks, ports := map[string]Network{defaultNetwork: {}}, n.ownPorts()
	if n.Broker != nil {
		s, err := b.emptyBrokerService(n.Broker)
		if err != nil {
			return nil, err
		}
		p.Services[BrokerHost], p.Volumes[brokerVolume], node.DependsOn = s, resource{}, map[string]any{BrokerHost: condition("service_started")}
		p.Configs = s.stopLogFiles(cmp.Or(b.emptyBrokerImage(n.Broker.Image), apache))
		if s.NetworkMode = node.NetworkMode; !b.HostNetwork {
			s.Networks = []string{privateNetwork}
		}
		if b.sharesLogDir(n.Broker) {
			node.mountLogDir(brokerVolume)
		}
		names := append(slices.Clone(b.Names), n.Alias)
		for _, attachment := range b.Networks {
			names = append(names, attachment.Aliases...)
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

func (b *Broker) emptyBrokerService(f *EmptyBroker) (*service, error) {
	img, id := cmp.Or(b.emptyBrokerImage(f.Image), apache), make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	id[0] &= 0x7f        // Kafka's tools would parse an id that starts with a dash as a flag
	s := &service{Image: b.imageName(f.Image), Restart: restartPolicy, StopGrace: "2m", Options: b.logOptions(),
		Environment: environment{migratedMark: new("yes"), "CLUSTER_ID": new(base64.RawURLEncoding.EncodeToString(id))},
		Volumes:     []Mount{{Type: volume, Source: brokerVolume, Target: img.data}}}
	if heap := b.Env["KAFKA_HEAP_OPTS"]; heapOnly.MatchString(heap) {
		s.Environment["KAFKA_HEAP_OPTS"] = &heap
	}
	if f.JAAS != "" {
		s.Environment["KAFKA_OPTS"] = new(jaasOption + f.JAAS)
	}
	if f.Image == "" { // keep the first broker's Java agents and plug-ins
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
	if settings[keyLogDirs] = img.data; img.data != defaultDataDir {
		settings[keyLogDirs] = path.Join(img.data, "data")
	}
	// The images' start scripts require a keystore if a listener's name contains SSL in upper case. Kafka itself ignores the case.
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

// logDirGroup is the group that may write the log directory in Apache's and Confluent's images, and therefore a volume that is
// initialized from it. In the node's image this group may write nothing.
const logDirGroup = "0"

// sharesLogDir reports whether the node mounts a new broker's volume to write segment files. This is limited to the images whose
// volume holds only the log directory.
func (b *Broker) sharesLogDir(f *EmptyBroker) bool {
	return f.Segments && cmp.Or(b.emptyBrokerImage(f.Image), apache).data == defaultDataDir
}

// mountLogDir mounts the broker's volume in the node. The settings are passed as variables, because an older image ignores unknown
// variables, and so that they are added and removed together with the mount.
func (s *service) mountLogDir(name string) {
	s.Environment["LOCKSTEP_RECOVERY_WRITE_SEGMENTS"] = new("true")
	s.Environment["LOCKSTEP_BROKER_LOG_DIRS"] = new(defaultDataDir) // a broker that is down cannot report it
	s.GroupAdd = append(s.GroupAdd, logDirGroup)
	s.Volumes = append(s.Volumes, Mount{Type: volume, Source: name, Target: defaultDataDir})
}
