package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

// The version is raised when an older build would misread cluster.json.
const (
	planVersion    = 1
	privateVersion = 3 // of a Plan with Containers, or with a private listener
	newestVersion  = clientNamesVersion
)

// Plan is everything that the nodes' folders are generated from, except for the keys.
type Plan struct {
	Version   int    `json:"version"`
	ClusterID string `json:"cluster_id"`
	Nodes     []Node `json:"nodes"`
	// Moved says that node 1 takes the place of an existing broker, and bootstraps the cluster alone.
	Moved    bool    `json:"moved"`
	Founders []int32 `json:"founders"`
	// Kind is the first broker's implementation, empty for Kafka.
	Kind string `json:"kind,omitempty"`

	Root      string   `json:"root,omitempty"`
	RaftPort  int      `json:"raft_port"`
	AdminPort int      `json:"admin_port"`
	Settings  []string `json:"settings,omitempty"` // key=value for every node; the last counts

	Listeners  []Listener `json:"listeners"`
	ClientAuth string     `json:"client_auth"`
	// Controllers are the first broker's controller listeners.
	Controllers []kafkaconf.Listener `json:"controllers,omitempty"`
	// QuorumPorts are the ports of the first broker's ZooKeeper or separate controllers, which may share its machine.
	QuorumPorts []int `json:"quorum_ports,omitempty"`
	// OwnPort is the broker port that the node itself uses. AnonymousPort, if not 0, is the broker port for clients that present
	// no certificate where one is optional.
	OwnPort       int `json:"own_port"`
	AnonymousPort int `json:"anonymous_port,omitempty"`
	// User is the nodes' SASL user on their brokers. It is empty if the brokers have no authentication or ACLs.
	User string `json:"user,omitempty"`
	// Shared are the first broker's settings that the others get too.
	Shared kafkaconf.Properties `json:"shared,omitempty"`

	Containers *Containers `json:"containers,omitempty"`
	// LocalBackup says that backup.to is a directory of the first machine, which was the only one then.
	LocalBackup bool `json:"local_backup,omitempty"`
	// BootstrapName resolves to all nodes. It may be empty.
	BootstrapName string `json:"bootstrap_name,omitempty"`
}

// Node is one machine.
type Node struct {
	ID      int32  `json:"id"`
	Name    string `json:"name"`
	Witness bool   `json:"witness,omitempty"`
	// Addresses are the non-loopback addresses of Name, if containers need them. Nil means unknown.
	Addresses []string `json:"addresses,omitzero"`
	// Floating are its floating addresses, and Advertised is the host that leads to them.
	Floating   []netip.Addr `json:"floating,omitempty"`
	Advertised string       `json:"advertised,omitempty"`
	// QuorumHosts are those of the existing broker, if it is on this machine.
	QuorumHosts kafkaconf.QuorumHosts `json:"quorum_hosts,omitempty"`
}

// Listener is a listener of the first broker that the nodes take over.
type Listener struct {
	kafkaconf.Listener
	// BrokerPort is the listener's new loopback port on the brokers, 0 if they drop the listener.
	BrokerPort int `json:"broker_port,omitempty"`
	// Published is its port on the machines, if the nodes run in containers.
	Published int `json:"published,omitempty"`
	// Allowed are its allowed_clients entries. If there are none, everyone may connect.
	Allowed []string `json:"allowed,omitempty"`
}

func (l Listener) published() int { return cmp.Or(l.Published, l.Bound.Port) }

// Folder is the name of the node's folder.
func (n Node) Folder() string { return "node-" + strconv.Itoa(int(n.ID)) }

// bind returns the node's listen host. Nodes that share a machine each have their own loopback address.
func (n Node) bind() string {
	if kafkaconf.IsLoopback(n.Name) {
		return n.Name
	}
	return "0.0.0.0"
}

// onLoopback returns the loopback address of a port of the node's broker.
func (n Node) onLoopback(port int) kafkaconf.Endpoint {
	if _, err := netip.ParseAddr(n.Name); err == nil && kafkaconf.IsLoopback(n.Name) {
		return kafkaconf.Endpoint{Host: n.Name, Port: port}
	}
	return kafkaconf.Endpoint{Host: "127.0.0.1", Port: port}
}

// brokerAddress returns where a node reaches a port of its broker. The broker binds nothing else.
func (p *Plan) brokerAddress(n Node, port int) kafkaconf.Endpoint {
	if p.bridged() {
		return kafkaconf.Endpoint{Host: container.BrokerHost, Port: port}
	}
	if p.keepsPort(n) && port == p.OwnPort {
		return kafkaconf.Endpoint{Host: ownLoopback, Port: p.Listeners[0].Bound.Port}
	}
	return n.onLoopback(port)
}

func (p *Plan) dataDir(n Node) string {
	if p.Containers != nil {
		return container.DataDir
	}
	return p.path(n, "var/lib/lockstep")
}

func (p *Plan) raftAddress(n Node) string {
	return kafkaconf.Endpoint{Host: n.Name, Port: p.RaftPort}.String()
}

// path returns where a file of the node is on its machine.
func (p *Plan) path(n Node, elem ...string) string {
	root := "/"
	if p.Root != "" {
		root = filepath.Join(p.Root, n.Folder())
	}
	return filepath.Join(append([]string{root}, elem...)...)
}

func (p *Plan) installed(n Node, name string) string { return p.path(n, "etc/lockstep", name) }

// isFirst reports whether the node's broker is the existing one.
func (p *Plan) isFirst(n Node) bool { return p.Moved && n.ID == 1 }

func (p *Plan) encrypted() bool {
	return slices.ContainsFunc(p.Listeners, func(l Listener) bool { return configs.Encrypted(l.Protocol) })
}

// certified returns the broker listener that authenticates clients by certificate, or nil.
func (p *Plan) certified() *Listener {
	i := slices.IndexFunc(p.Listeners, func(l Listener) bool { return l.Protocol == configs.ProtocolSSL })
	if i < 0 || p.ClientAuth == configs.ClientAuthNone {
		return nil
	}
	return &p.Listeners[i]
}

var (
	hostPattern = regexp.MustCompile(`^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?(\.[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?)*$`)
	allNumbers  = regexp.MustCompile(`^[0-9.]+$`)
)

// cleanHost validates and normalizes a DNS name or IP address, before it is used in files, certificates or commands.
func cleanHost(text string) (string, error) {
	host := strings.ToLower(strings.TrimSpace(text))
	if addr, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")); err == nil {
		if addr = addr.Unmap(); addr.Zone() != "" || addr.IsUnspecified() || addr.IsMulticast() {
			return "", fmt.Errorf("%q is not an address at which other machines reach one machine: write its name or its own address", text)
		}
		return addr.String(), nil
	}
	if host = strings.TrimSuffix(host, "."); len(host) > 253 || !hostPattern.MatchString(host) || allNumbers.MatchString(host) {
		return "", fmt.Errorf("%q is neither a DNS name nor an IP address: write one such as kafka-1.example, without a port", text)
	}
	return host, nil
}

// maxNodes is the most that raft.peers takes.
const maxNodes = 15

// addNode gives a machine the next id.
func (p *Plan) addNode(text string, witness bool) (Node, error) {
	name, err := cleanHost(text)
	if err != nil {
		return Node{}, err
	}
	n := Node{ID: 1, Name: name, Witness: witness}
	for _, other := range p.Nodes {
		n.ID = max(n.ID, other.ID+1)
		switch {
		case other.Name == name:
			return n, fmt.Errorf("%s is the machine of node %d already: every node needs its own", name, other.ID)
		case kafkaconf.IsLoopback(other.Name) != kafkaconf.IsLoopback(name):
			return n, fmt.Errorf("%s and %s cannot reach each other: write the names that the other machines use, or only loopback addresses", other.Name, name)
		case witness && other.Witness:
			return n, fmt.Errorf("node %d is the witness, and a cluster has one at most: if it is gone, delete its entry in %s", other.ID, planFile)
		}
	}
	switch {
	case strings.HasPrefix(name, peerName) && !strings.Contains(name, ".") && name != n.peerName():
		// Its certificate would be that of another node.
		return n, fmt.Errorf("%s cannot be the name of node %d: write the names in the order of their numbers, or with their domain", name, n.ID)
	case witness && len(p.Nodes) < 2:
		return n, errors.New("a witness needs two machines with a broker: name both")
	case len(p.Nodes) >= maxNodes:
		return n, fmt.Errorf("a cluster has %d nodes at most", maxNodes)
	}
	p.Nodes = append(p.Nodes, n)
	return n, nil
}

// peerName plus the node id is the name that identifies a node in its Raft certificate.
const peerName = "lockstep-node-"

func (n Node) peerName() string { return peerName + strconv.Itoa(int(n.ID)) }
