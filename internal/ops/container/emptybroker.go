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
	"lockstep/internal/sys/shell"
)

// EmptyBroker describes a new, empty Kafka in combined KRaft mode (broker and controller).
type EmptyBroker struct {
	Image              string               // if empty, the first broker's image, command and mounted files are used
	Settings           kafkaconf.Properties // all settings except log.dirs
	Address            kafkaconf.Endpoint   // the address to which its node connects
	Files              []string             // files in the node's configuration directory that the broker mounts
	JAASFile           string               // the JAAS file in Files, or empty
	AllowsSegmentFiles bool                 // the node may write segment files into the broker's log directory
}

// CheckImage rejects an image that cannot run new brokers, and returns notes for the operator. An empty name means b's own image.
func (b *Broker) CheckImage(name string, hasUsers bool) (notes []string, err error) {
	img := b.emptyBrokerFamily(name)
	switch {
	case img == nil || img.writableDir == "" || name == "" && b.invocation() != nil && b.invocation().isDirect:
		return nil, fmt.Errorf("--broker-image %q: new brokers need an image of Apache, Confluent or Bitnami with KRaft, "+
			"or the first broker's image if it is based on one of these", b.imageName(name))
	case img.takesOverrides && hasUsers:
		return nil, fmt.Errorf("--broker-image %q: the image's start script overwrites the JAAS settings, "+
			"so the node cannot get a login: leave the flag out", b.imageName(name))
	case name != "":
		return nil, nil
	}
	for _, m := range b.sharedMounts() {
		notes = append(notes, fmt.Sprintf("The new brokers mount %s too: copy it to their machines first.", shell.Quote(m.Source)))
	}
	return notes, nil
}

func (b *Broker) imageName(name string) string { return cmp.Or(name, b.Image) }

// emptyBrokerFamily returns the family of the image name, or of the first broker's image if name is empty.
func (b *Broker) emptyBrokerFamily(name string) *imageFamily {
	if name == "" {
		return b.family()
	}
	return familyOf(name)
}

// OtherMachineCompose returns the Compose file for a machine other than the first. Its node has the first broker's names as aliases.
func (b *Broker) OtherMachineCompose(n Node) ([]byte, error) {
	p := b.newProject(n)
	p.Name = NodeService
	node := p.Services[NodeService]
	networks := map[string]Network{defaultNetwork: {}}
	ports := n.additionalPortMappings()
	if n.Broker != nil {
		s, err := b.emptyBrokerService(n.Broker)
		if err != nil {
			return nil, err
		}
		p.Services[BrokerHost] = s
		p.Volumes[brokerVolume] = resource{}
		node.DependsOn = map[string]any{BrokerHost: condition("service_started")}
		p.Configs = s.logToStdout(cmp.Or(b.emptyBrokerFamily(n.Broker.Image), apache))
		s.NetworkMode = node.NetworkMode
		if !b.HostNetwork {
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
			ports = append(ports, l.portMapping())
		}
	}
	if !b.HostNetwork {
		node.Networks = networks
		node.Ports = ports
	}
	return encodeEscaped(fileHeader, p)
}

func (b *Broker) emptyBrokerService(e *EmptyBroker) (*service, error) {
	img := cmp.Or(b.emptyBrokerFamily(e.Image), apache)
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	id[0] &= 0x7f        // Kafka's tools would parse an id that starts with a dash as a flag
	s := &service{Image: b.imageName(e.Image), Restart: restartPolicy, StopGrace: "2m", Options: b.logOptions(),
		Environment: environment{migratedVariable: new("yes"), "CLUSTER_ID": new(base64.RawURLEncoding.EncodeToString(id))},
		Volumes:     []Mount{{Type: volume, Source: brokerVolume, Target: img.writableDir}}}
	if heap := b.Env["KAFKA_HEAP_OPTS"]; heapOnly.MatchString(heap) {
		s.Environment["KAFKA_HEAP_OPTS"] = &heap
	}
	if e.JAASFile != "" {
		s.Environment["KAFKA_OPTS"] = new(jaasOption + e.JAASFile)
	}
	if e.Image == "" { // keep the first broker's Java agents and plug-ins
		s.Entrypoint = b.Entrypoint
		s.Command = b.Command
		s.Volumes = append(s.Volumes, b.sharedMounts()...)
		for name, value := range b.Env {
			if img.settingFor(name) == "" && img.aliases[name] == "" && !strings.HasSuffix(name, "CLUSTER_ID") {
				s.Environment[name] = &value
			}
		}
	}
	for name, value := range img.newBrokerEnv {
		s.Environment[name] = &value
	}
	s.mountFiles(e.Files)
	settings := maps.Clone(e.Settings)
	settings[keyLogDirs] = img.writableDir
	if img.writableDir != defaultDataDir {
		settings[keyLogDirs] = path.Join(img.writableDir, "data")
	}
	// Use lower case, because the images' start scripts require a keystore if a listener's name contains SSL. Kafka ignores the case.
	settings[kafkaconf.KeyAdvertised] = strings.ToLower(settings[kafkaconf.KeyAdvertised])
	for key, value := range settings {
		variable, err := img.variableFor(key)
		if err != nil {
			return nil, err
		}
		s.Environment.setProperty(variable, value)
	}
	return s, nil
}

// heapOnly matches JVM options that work with any Java version.
var heapOnly = regexp.MustCompile(`^(\s*-(Xm[sx]\w+|XX:(Max|Initial)RAMPercentage=[\d.]+|XX:TieredStopAtLevel=\d))+\s*$`)

// logDirGroup may write the log directory in Apache's and Confluent's images, and so also a volume that Docker initializes from that
// directory. The node can safely join this group, which may write nothing in the node's image.
const logDirGroup = "0"

// sharesLogDir reports whether the node mounts a new broker's volume to write segment files. This is limited to the images whose
// volume holds only the log directory.
func (b *Broker) sharesLogDir(e *EmptyBroker) bool {
	return e.AllowsSegmentFiles && cmp.Or(b.emptyBrokerFamily(e.Image), apache).writableDir == defaultDataDir
}

// mountLogDir mounts the broker's volume in the node. The node's settings for it are passed as variables, so that they are added and
// removed together with the mount.
func (s *service) mountLogDir(name string) {
	s.Environment["LOCKSTEP_RECOVERY_WRITE_SEGMENTS"] = new("true")
	s.Environment["LOCKSTEP_BROKER_LOG_DIRS"] = new(defaultDataDir) // a broker that is down cannot report its log directory
	s.GroupAdd = append(s.GroupAdd, logDirGroup)
	s.Volumes = append(s.Volumes, Mount{Type: volume, Source: name, Target: defaultDataDir})
}
