package setup

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
)

// Files of a node's folder. All but the last two are installed under the same names in /etc/lockstep.
const (
	configFile     = "lockstep.yaml"
	tokenFile      = "admin.token"
	scramFile      = "scram.key"
	passwordFile   = "broker.password"
	caFile         = "tls/ca.pem"
	nodeCert       = "tls/node.pem"
	nodeKey        = "tls/node.key"
	listenerCert   = "tls/listener.pem"
	listenerKey    = "tls/listener.key"
	clientsCA      = "tls/clients-ca.pem"
	issuerCert     = "tls/issuer.pem"
	issuerKey      = "tls/issuer.key"
	brokerKeystore = "tls/broker-keystore.p12"
	brokerTrust    = "tls/broker-truststore.p12"
	brokerFile     = "broker.properties"
	freshFile      = "server.properties"
)

// document is a configuration file under construction. It is a YAML tree, so that the library quotes all values.
type document struct{ root yaml.Node }

func scalar(value any) *yaml.Node {
	if text, ok := value.(string); ok {
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(value)}
}

func list[T any](items ...T) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	for _, item := range items {
		n.Content = append(n.Content, scalar(item))
	}
	return n
}

// set sets or replaces the value of a dotted path, and returns its key.
func (d *document) set(path string, value any) (key *yaml.Node) {
	at := &d.root
	for word := range strings.SplitSeq(path, ".") {
		if at.Kind != yaml.MappingNode {
			*at = yaml.Node{Kind: yaml.MappingNode}
		}
		i := 0
		for i < len(at.Content) && at.Content[i].Value != word {
			i += 2
		}
		if i == len(at.Content) {
			at.Content = append(at.Content, scalar(word), new(yaml.Node))
		}
		key, at = at.Content[i], at.Content[i+1]
	}
	n, ok := value.(*yaml.Node)
	if !ok {
		n = scalar(value)
	}
	*at = *n
	return key
}

// config returns a node's lockstep.yaml.
func (p *Plan) config(n Node) ([]byte, error) {
	d := new(document)
	d.set("node.id", n.ID)
	if n.Witness {
		d.set("node.witness", true)
	}
	d.set("cluster.id", p.ClusterID)
	d.set("data_dir", p.dataDir(n))
	if !n.Witness {
		p.setListeners(d, n)
		p.setClientNames(d)
		p.setBroker(d, n)
	}
	p.setRaft(d, n)
	if p.makesBackupKey() && p.hasBackup(n) {
		d.set("backup.key_file", p.installed(n, backupKeyFile))
	}
	d.set("admin.listen", kafkaconf.Endpoint{Host: n.bind(), Port: p.AdminPort}.String())
	d.set("admin.token_file", p.installed(n, tokenFile))
	d.set("admin.tls.cert_file", p.installed(n, nodeCert))
	d.set("admin.tls.key_file", p.installed(n, nodeKey))
	for _, entry := range p.Settings {
		key, value, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(key, "backup.") && !p.hasBackup(n) {
			continue
		}
		// Without a tag a number or a boolean gets no quotes. Load reads all of them as text.
		plain := &yaml.Node{Kind: yaml.ScalarNode, Value: value}
		if plain.ShortTag() == "!!null" { // it would mean the default
			plain = scalar(value)
		}
		d.set(key, plain)
	}
	var out bytes.Buffer
	// The first line must differ from that of 1.2.0 and earlier, which selects a default (configs.earlierInitHeader).
	fmt.Fprintf(&out, "# Node %d on %s. lockstep init wrote this file, and you may edit it:\n# /usr/share/doc/lockstep/configs/reference.yaml explains every key.\n", n.ID, n.Name)
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(&d.root); err != nil {
		return nil, fmt.Errorf("write the configuration of node %d: %w", n.ID, err)
	}
	err := encoder.Close()
	return out.Bytes(), err
}

func (p *Plan) setListeners(d *document, n Node) {
	var bound, advertised, mapped []string
	for _, l := range p.Listeners {
		at, public := p.addresses(n, l)
		name := l.nodeName()
		bound, advertised = append(bound, name+"://"+at.String()), append(advertised, name+"://"+public.String())
		if name != l.Protocol {
			mapped = append(mapped, name+":"+l.Protocol)
		}
	}
	bound, advertised = p.besideBroker(n, bound, advertised)
	d.set("listeners", list(bound...))
	d.set("advertised_listeners", list(advertised...))
	if allowed := p.allowedClients(n); allowed != nil {
		d.set("allowed_clients", list(allowed...)).HeadComment = "These listeners were private, and stay so."
	}
	if mapped != nil {
		d.set("listener_security_protocol_map", list(mapped...))
	}
	if p.encrypted() {
		d.set("ssl.cert_file", p.installed(n, listenerCert))
		d.set("ssl.key_file", p.installed(n, listenerKey))
	}
	if p.ClientAuth != configs.ClientAuthNone {
		d.set("ssl.ca_file", p.installed(n, clientsCA))
		d.set("ssl.client_auth", p.ClientAuth)
	}
	d.set("scram.key_file", p.installed(n, scramFile))
}

func (p *Plan) setBroker(d *document, n Node) {
	d.set("broker.bootstrap_server", p.brokerAddress(n, p.OwnPort).String())
	if p.User == "" {
		return
	}
	d.set("broker.security_protocol", configs.ProtocolSASLPlaintext)
	d.set("broker.sasl.mechanism", configs.MechanismPlain)
	d.set("broker.sasl.username", p.User)
	d.set("broker.sasl.password_file", p.installed(n, passwordFile))
	// Prefer an unauthenticated listener as client_server, because doctor checks there what anonymous clients may do.
	ways := slices.DeleteFunc(p.brokerListeners(n), func(l kafkaconf.Listener) bool { return l.Name == ownListener || configs.Encrypted(l.Protocol) })
	if len(ways) > 0 {
		usual := ways[max(0, slices.IndexFunc(ways, func(l kafkaconf.Listener) bool { return !configs.Authenticated(l.Protocol) }))]
		d.set("broker.client_server", usual.Advertised.String())
		d.set("broker.client_security_protocol", usual.Protocol)
		var others []string
		for _, l := range p.Listeners {
			if way := kafkaconf.Find(ways, l.Name); way != nil && way.Name != usual.Name {
				others = append(others, l.nodeName()+"://"+way.Advertised.String())
			}
		}
		if others != nil {
			d.set("broker.listeners", list(others...))
		}
	}
	if l := p.certified(); l != nil {
		d.set("broker.ssl.ca_file", p.installed(n, issuerCert))
		d.set("broker.client_certificates.server", p.brokerAddress(n, l.BrokerPort).String())
		d.set("broker.client_certificates.ca_cert_file", p.installed(n, issuerCert))
		d.set("broker.client_certificates.ca_key_file", p.installed(n, issuerKey))
	}
}

func (p *Plan) setRaft(d *document, n Node) {
	d.set("raft.listen", kafkaconf.Endpoint{Host: n.bind(), Port: p.RaftPort}.String())
	var peers []configs.Peer
	for _, peer := range p.Nodes {
		peers = append(peers, configs.Peer{ID: peer.ID, Address: p.raftAddress(peer)})
	}
	d.set("raft.peers", peerList(peers))
	founders := list(p.Founders...)
	founders.Style = yaml.FlowStyle
	d.set("raft.founders", founders).HeadComment = "Only these nodes may start a new cluster. All other nodes join it."
	d.set("raft.bootstrap_quorum", configs.QuorumAll).HeadComment = "Empty nodes wait for every peer, so that they cannot start a second cluster."
	d.set("raft.tls.cert_file", p.installed(n, nodeCert))
	d.set("raft.tls.key_file", p.installed(n, nodeKey))
	d.set("raft.tls.ca_file", p.installed(n, caFile))
}
