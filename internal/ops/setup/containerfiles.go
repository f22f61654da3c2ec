package setup

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

// Files of a folder for containers. They have the same names in /etc/lockstep.
const (
	containersFile = prescanfile.ContainersFile
	jaasFile       = "broker/jaas.conf"
	secretsFile    = "broker/secrets.properties"
	starterFile    = "broker/kafka-server-start.sh"
)

// machine is the content of containersFile: what install and doctor need to know about a machine's containers.
type machine struct {
	Image string `json:"image"`
	// Relay is the host path of the lockstep binary that the broker's container mounts to forward its old ports.
	Relay string `json:"relay,omitempty"`
	// Broker identifies the existing broker's container. Hosts are its advertised host names by port, for TLS verification.
	Broker *container.Ref `json:"broker,omitempty"`
	Hosts  map[int]string `json:"hosts,omitempty"`
}

// putCompose adds a machine's Compose file to its folder, with the files that it mounts.
func (p *Plan) putCompose(t tree, n Node, password, storePassword string) (err error) {
	c := p.Containers
	node := container.Node{Image: c.Image, Config: p.installed(n, configFile), AdditionalPorts: []int{p.RaftPort, p.AdminPort}}
	if p.aliased(n) {
		node.Alias = n.Name
	}
	for _, l := range p.Listeners {
		node.Listeners = append(node.Listeners, container.Listener{Port: l.Bound.Port, HostPort: l.published(), IsLoopback: kafkaconf.IsLoopback(l.Bound.Host),
			IsPrivate: slices.Equal(l.Allowed, []string{configs.AllowCluster, configs.AllowLocal}), IsRestricted: l.Allowed != nil})
	}
	if !n.Witness {
		node.Broker = &container.EmptyBroker{Image: c.BrokerImage, Settings: p.freshBroker(n, password, storePassword),
			Address: p.brokerAddress(n, p.OwnPort), Files: p.brokerStores(n)}
		if node.Broker.AllowsSegmentFiles, err = p.allowsSegments(n); err != nil {
			return err
		}
		if c.JAAS != "" {
			t[jaasFile] = []byte(c.JAAS)
			node.Broker.JAASFile = p.installed(n, jaasFile)
			node.Broker.Files = append(node.Broker.Files, node.Broker.JAASFile)
		}
	}
	m := machine{Image: c.Image}
	if p.isFirst(n) {
		err = p.putMove(t, &m, node, p.brokerLines(n, password, storePassword))
	} else {
		t[container.StandaloneFile], err = c.Broker.OtherMachineCompose(node)
	}
	text, jsonErr := json.MarshalIndent(m, "", "  ")
	t[containersFile] = append(text, '\n')
	return errors.Join(err, jsonErr)
}

// aliased reports whether the node's container gets its machine's name as a network alias. The name then no longer resolves to
// the machine there, so the machine's addresses must be known in advance.
func (p *Plan) aliased(n Node) bool {
	return p.Containers != nil && p.Containers.Aliased && n.Addresses != nil && !n.Witness
}

func (p *Plan) brokerStores(n Node) []string {
	if p.certified() == nil {
		return nil
	}
	return []string{p.installed(n, brokerKeystore), p.installed(n, brokerTrust)}
}

// putMove adds the files and scripts that put the existing broker's container behind node 1.
func (p *Plan) putMove(t tree, on *machine, node container.Node, lines kafkaconf.Properties) error {
	c := p.Containers
	n := p.Nodes[0]
	m := container.Migration{Node: node, Storage: c.records, ClusterID: cmp.Or(c.clusterID, p.ClusterID), Settings: c.settings, NewSettings: lines, Files: p.brokerStores(n),
		BinaryPath: p.path(n, "usr/local/lib/lockstep/relay"), CopyDir: p.path(n, "var/lib/lockstep-records"), StartScript: p.installed(n, starterFile),
		DoctorFlags: c.source.scriptFlags()}
	for _, n := range p.Nodes {
		m.Machines = append(m.Machines, n.Name)
	}
	if secrets := fitLines(c.Broker, &m, p.installed(n, secretsFile)); secrets != nil {
		t[secretsFile] = secrets
	}
	if p.bridged() {
		on.Relay = m.BinaryPath
		on.Broker = new(c.Broker.Ref())
		on.Hosts = map[int]string{}
		old, _, _ := c.settings.Listeners() // they were checked when the broker was read
		for _, l := range old {
			on.Hosts[l.Bound.Port] = l.Advertised.Host
		}
	}
	file, starter, err := c.Broker.FirstMachineCompose(m)
	if err != nil {
		return err
	}
	t[c.Broker.ComposeFileName()] = file
	if starter != nil {
		t[starterFile] = starter
	}
	back, err := c.Broker.RollbackCompose(m)
	if err != nil {
		return err
	}
	if back != nil {
		t[container.RollbackFile] = back
	}
	t[container.MoveScript] = c.Broker.MoveScript(m)
	t[container.ExchangeScript] = c.Broker.ExchangeScript(m)
	t[container.ExchangeFile], err = c.Broker.ExchangeCompose(m)
	return err
}

// scriptFlags is flags for a script, which may run in another directory.
func (s Source) scriptFlags() (flags []string) {
	if s.Address != "" {
		flags = append(flags, "--broker", s.Address)
	}
	if file, err := filepath.Abs(s.CommandConfig); err == nil && s.CommandConfig != "" {
		flags = append(flags, "--command-config", file)
	}
	return flags
}

const secretsProvider = "lockstep"

// moveSecrets replaces the secrets in lines with FileConfigProvider references, and returns that file's content, or nil.
func moveSecrets(lines, own kafkaconf.Properties, file string) (text []byte) {
	for _, key := range slices.Sorted(maps.Keys(lines)) {
		if isSecret(key) {
			text = append(text, kafkaconf.Line(key, lines[key])+"\n"...)
			lines[key] = "${" + secretsProvider + ":" + file + ":" + key + "}"
		}
	}
	if text != nil {
		lines[kafkaconf.KeyProviders] = strings.Join(append(own.List(kafkaconf.KeyProviders), secretsProvider), ",")
		lines[kafkaconf.KeyProviders+"."+secretsProvider+".class"] = "org.apache.kafka.common.config.provider.FileConfigProvider"
	}
	return text
}

// IsForCompose reports whether a node's folder has a Compose file.
func IsForCompose(folder string) bool {
	return exists(filepath.Join(folder, container.StandaloneFile)) || exists(filepath.Join(folder, container.OverrideFile))
}

// programToCopy returns a shell expression for the lockstep binary, which machines with containers have not installed.
func (p *Plan) programToCopy() []string {
	if p.Containers == nil {
		return nil
	}
	return []string{`"$(command -v lockstep)"`}
}

// startContainers shows the commands on the machine of a new node.
func (w *page) startContainers(p *Plan, n Node) {
	w.head("On %s:", n.Name)
	w.command("sudo install lockstep /usr/local/bin && sudo lockstep init install %s", n.Folder())
	w.command("sudo docker compose --file %s up --detach", shellWord(p.installed(n, container.StandaloneFile)))
}

// moveContainer shows the commands on the existing broker's machine.
func (w *page) moveContainer(p *Plan, o Options) {
	first := p.Nodes[0]
	folder := filepath.Join(o.Dir, first.Folder())
	w.head("On %s. The script restarts the broker, and clients pause:", first.Name)
	w.command("sudo lockstep init install %s", shellWord(folder))
	w.command("sudo %s doctor --cut-off%s", p.program(first), o.Source.flags())
	w.command("sh %s", shellWord(filepath.Join(folder, container.MoveScript)))
}
