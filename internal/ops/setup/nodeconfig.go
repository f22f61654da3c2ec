package setup

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/ops/yamlfile"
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

// config returns a node's lockstep.yaml.
func (p *Plan) config(n Node) ([]byte, error) {
	d := new(yamlfile.Document)
	d.Set("node.id", n.ID)
	if n.Witness {
		d.Set("node.witness", true)
	}
	d.Set("cluster.id", p.ClusterID)
	d.Set("data_dir", p.dataDir(n))
	if !n.Witness {
		p.setListeners(d, n)
		p.setClientNames(d)
		p.setBroker(d, n)
	}
	p.setRaft(d, n)
	if p.makesBackupKey() && p.hasBackup(n) {
		d.Set("backup.key_file", p.installed(n, backupKeyFile))
	}
	d.Set("admin.listen", kafkaconf.Endpoint{Host: n.bind(), Port: p.AdminPort}.String())
	d.Set("admin.token_file", p.installed(n, tokenFile))
	d.Set("admin.tls.cert_file", p.installed(n, nodeCert))
	d.Set("admin.tls.key_file", p.installed(n, nodeKey))
	for _, entry := range p.Settings {
		key, value, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(key, "backup.") && !p.hasBackup(n) {
			continue
		}
		// Without a tag a number or a boolean gets no quotes. Load reads all of them as text.
		plain := &yaml.Node{Kind: yaml.ScalarNode, Value: value}
		if plain.ShortTag() == "!!null" { // it would mean the default
			plain = yamlfile.Scalar(value)
		}
		d.Set(key, plain)
	}
	var out bytes.Buffer
	// The first line must differ from that of 1.2.0 and earlier, which selects a default (configs.earlierInitHeader).
	fmt.Fprintf(&out, "# Node %d on %s. lockstep init wrote this file, and you may edit it:\n# /usr/share/doc/lockstep/configs/reference.yaml explains every key.\n", n.ID, n.Name)
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(&d.Root); err != nil {
		return nil, fmt.Errorf("write the configuration of node %d: %w", n.ID, err)
	}
	err := encoder.Close()
	return out.Bytes(), err
}

func (p *Plan) setListeners(d *yamlfile.Document, n Node) {
	var bound, advertised, mapped []string
	for _, l := range p.Listeners {
		at, public := p.addresses(n, l)
		name := l.nodeName()
		bound = append(bound, name+"://"+at.String())
		advertised = append(advertised, name+"://"+public.String())
		if name != l.Protocol {
			mapped = append(mapped, name+":"+l.Protocol)
		}
	}
	bound, advertised = p.besideBroker(n, bound, advertised)
	d.Set("listeners", yamlfile.List(bound...))
	d.Set("advertised_listeners", yamlfile.List(advertised...))
	if allowed := p.allowedClients(n); allowed != nil {
		d.Set("allowed_clients", yamlfile.List(allowed...)).HeadComment = "These listeners were private, and stay so."
	}
	if mapped != nil {
		d.Set("listener_security_protocol_map", yamlfile.List(mapped...))
	}
	if p.encrypted() {
		d.Set("ssl.cert_file", p.installed(n, listenerCert))
		d.Set("ssl.key_file", p.installed(n, listenerKey))
	}
	if p.ClientAuth != configs.ClientAuthNone {
		d.Set("ssl.ca_file", p.installed(n, clientsCA))
		d.Set("ssl.client_auth", p.ClientAuth)
	}
	d.Set("scram.key_file", p.installed(n, scramFile))
}

func (p *Plan) setBroker(d *yamlfile.Document, n Node) {
	d.Set("broker.bootstrap_server", p.brokerAddress(n, p.OwnPort).String())
	if p.User == "" {
		return
	}
	d.Set("broker.security_protocol", configs.ProtocolSASLPlaintext)
	d.Set("broker.sasl.mechanism", configs.MechanismPlain)
	d.Set("broker.sasl.username", p.User)
	d.Set("broker.sasl.password_file", p.installed(n, passwordFile))
	// Prefer an unauthenticated listener as client_server, because doctor checks there what anonymous clients may do.
	ways := slices.DeleteFunc(p.brokerListeners(n), func(l kafkaconf.Listener) bool { return l.Name == ownListener || configs.Encrypted(l.Protocol) })
	if len(ways) > 0 {
		usual := ways[max(0, slices.IndexFunc(ways, func(l kafkaconf.Listener) bool { return !configs.Authenticated(l.Protocol) }))]
		d.Set("broker.client_server", usual.Advertised.String())
		d.Set("broker.client_security_protocol", usual.Protocol)
		var others []string
		for _, l := range p.Listeners {
			if way := kafkaconf.Find(ways, l.Name); way != nil && way.Name != usual.Name {
				others = append(others, l.nodeName()+"://"+way.Advertised.String())
			}
		}
		if others != nil {
			d.Set("broker.listeners", yamlfile.List(others...))
		}
	}
	if l := p.certified(); l != nil {
		d.Set("broker.ssl.ca_file", p.installed(n, issuerCert))
		d.Set("broker.client_certificates.server", p.brokerAddress(n, l.BrokerPort).String())
		d.Set("broker.client_certificates.ca_cert_file", p.installed(n, issuerCert))
		d.Set("broker.client_certificates.ca_key_file", p.installed(n, issuerKey))
	}
}

func (p *Plan) setRaft(d *yamlfile.Document, n Node) {
	d.Set("raft.listen", kafkaconf.Endpoint{Host: n.bind(), Port: p.RaftPort}.String())
	var peers []configs.Peer
	for _, peer := range p.Nodes {
		peers = append(peers, configs.Peer{ID: peer.ID, Address: p.raftAddress(peer)})
	}
	d.Set("raft.peers", peerList(peers))
	founders := yamlfile.List(p.Founders...)
	founders.Style = yaml.FlowStyle
	d.Set("raft.founders", founders).HeadComment = "Only these nodes may start a new cluster. All other nodes join it."
	d.Set("raft.bootstrap_quorum", configs.QuorumAll).HeadComment = "Empty nodes wait for every peer, so that they cannot start a second cluster."
	d.Set("raft.tls.cert_file", p.installed(n, nodeCert))
	d.Set("raft.tls.key_file", p.installed(n, nodeKey))
	d.Set("raft.tls.ca_file", p.installed(n, caFile))
}
