package setup

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
)

// Files in the output directory of init, next to the nodes' folders.
const (
	planFile   = "cluster.json"
	ownCA      = "ca.pem"
	ownCAKey   = "ca.key"
	readmeFile = "README.txt"
	ignoreFile = ".gitignore"
)

// OperatorDir is the default output directory.
const OperatorDir = "lockstep-cluster"

const ignoreAll = "# This directory has keys.\n*\n"

// Certificates says how certificates are issued.
type Certificates struct {
	Life time.Duration
	// ListenerCA and ListenerCAKey name a CA that the clients trust. They may be empty.
	ListenerCA, ListenerCAKey string
}

func (c Certificates) signers(p *Plan, ca *tls.Certificate) (s signers, err error) {
	if c.ListenerCA != "" && !p.encrypted() {
		return s, errors.New("--listener-ca: no listener uses TLS; leave it out")
	}
	s = signers{ca: ca, trust: certificatePEM(ca.Certificate...), life: c.Life}
	if c.ListenerCA != "" {
		s.listenerCA, err = loadCA(c.ListenerCA, c.ListenerCAKey)
	}
	return s, err
}

// Options are the choices of lockstep init.
type Options struct {
	Dir     string
	Names   []string
	Witness string
	// New makes all nodes bootstrap an empty cluster. The broker is then only a template.
	New       bool
	ClusterID string   // default: the broker's
	Listeners []string // to take over; default: all that other machines reach
	Root      string
	Sets      []string
	GiveUp    []string // the broker's protections that may end
	Image     string   // of the nodes, if the broker runs in a container
	// BrokerImage is that of new brokers in containers. It may be empty.
	BrokerImage string
	Source      Source // for the printed commands, and for what it knows of this machine

	RaftPort, AdminPort, PortOffset int
	Certificates
	ClientNames
}

// Check validates the options that can be checked without a broker.
func (o Options) Check() error {
	if _, err := o.plan(); err != nil {
		return err
	}
	if entries, _ := os.ReadDir(o.Dir); len(entries) > 0 { // any other error shows when it is made
		return fmt.Errorf("%s is not empty, and nothing is overwritten: choose another --dir; lockstep init add adds a node to a cluster", o.Dir)
	}
	return nil
}

func (o Options) plan() (*Plan, error) {
	p := &Plan{Version: planVersion, Moved: !o.New, RaftPort: o.RaftPort, AdminPort: o.AdminPort, Founders: []int32{1}}
	for _, name := range o.Names {
		if _, err := p.addNode(name, false); err != nil {
			return nil, err
		}
	}
	if o.Witness != "" {
		if _, err := p.addNode(o.Witness, true); err != nil {
			return nil, err
		}
	}
	if len(p.Nodes) == 0 {
		return nil, errors.New("name the machines, the one with the broker first")
	}
	for _, n := range p.Nodes[1:] {
		if o.New {
			p.Founders = append(p.Founders, n.ID)
		}
	}
	if err := p.takeClientNames(o.ClientNames); err != nil {
		return nil, err
	}
	if _, err := configs.Read("", o.Sets, nil); err != nil {
		return nil, err
	}
	if o.Root == "" {
		return p, nil
	}
	var err error
	p.Root, err = filepath.Abs(o.Root)
	return p, err
}

// Create writes the output directory, with a folder for each node, and returns the operator's next steps.
func Create(o Options, b *Broker) (string, error) {
	p, err := o.plan()
	if err == nil {
		err = b.check()
	}
	if err != nil {
		return "", err
	}
	p.Kind = b.Kind
	notes, err := p.takeContainer(b, o)
	if err != nil {
		return "", err
	}
	ofListeners, err := p.takeListeners(b, o)
	if err != nil {
		return "", err
	}
	if p.ClusterID, err = o.clusterID(b); err != nil {
		return "", err
	}
	notes = append(notes, p.takeSettings(b, o.Sets)...)
	ofLogins, err := p.takeLogins(b)
	if err == nil {
		err = p.checkClientNames(o.ClientNames)
	}
	if err != nil {
		return "", err
	}
	notes = append(notes, p.resolveNames(o.Source.Resolve)...)
	p.takeOverrides(o.Sets, o.GiveUp)
	files, s, err := newSecrets(p, o.Certificates)
	if err != nil {
		return "", err
	}
	notes = slices.Concat(notes, p.kindNotes(), ofListeners, ofLogins, p.readStores(b, files), p.backupNotes(), p.advice(b), p.revocationNote(b),
		p.clientNameNotes(p.Nodes...))
	for _, n := range p.Nodes {
		folder, more, err := p.folder(n, s, files)
		if err != nil {
			return "", err
		}
		files.put(n.Folder(), folder)
		notes = append(notes, more...)
	}
	notes = append(notes, p.putOtherSteps(files, o.Source)...)
	steps := p.firstSteps(o, b, files, notes)
	files[readmeFile] = []byte(steps)
	if files[planFile], err = p.encode(); err != nil {
		return "", err
	}
	check := func(dir string) error { return cmp.Or(p.checkConfigs(dir), p.checkProtections(b, dir)) }
	if err := files.create(o.Dir, check); err != nil {
		return "", err
	}
	return steps, giveToCaller(o.Dir)
}

// checkConfigs checks the folders of all nodes in dir.
func (p *Plan) checkConfigs(dir string) error {
	for _, n := range p.Nodes {
		if err := p.checkConfig(n, filepath.Join(dir, n.Folder())); err != nil {
			return err
		}
	}
	return nil
}

// takeOverrides adds the settings that come after those of the broker.
func (p *Plan) takeOverrides(sets, givenUp []string) {
	if len(givenUp) > 0 {
		p.Settings = append(p.Settings, givenUpKey+"="+strings.Join(givenUp, ","))
	}
	if p.Moved {
		p.Settings = append(p.Settings, "topics.adopt="+configs.AdoptAll)
	}
	p.Settings = append(p.Settings, sets...)
	p.LocalBackup = len(p.Nodes) == 1 && p.Containers == nil && filepath.IsAbs(p.backup().To)
}

func (o Options) clusterID(b *Broker) (string, error) {
	if o.New {
		return cmp.Or(o.ClusterID, "lockstep-"+secret()[:12]), nil
	}
	if id := cmp.Or(o.ClusterID, b.ClusterID); id != "" {
		return id, nil
	}
	return "", errors.New("the broker's cluster id is not known: pass --cluster-id, with the id that clients have seen")
}

func (p *Plan) encode() ([]byte, error) {
	text, err := json.MarshalIndent(p, "", "  ")
	return append(text, '\n'), err
}

// newSecrets generates the CA, and the keys and the token that all nodes share.
func newSecrets(p *Plan, c Certificates) (tree, signers, error) {
	files := tree{tokenFile: []byte(secret() + "\n"), scramFile: []byte(secret() + "\n"), ignoreFile: []byte(ignoreAll)}
	if p.makesBackupKey() {
		files[backupKeyFile] = []byte(secret() + "\n")
	}
	ca, err := newCA("Lockstep CA " + secret()[:12])
	if err == nil {
		err = files.putPair(ownCA, ownCAKey, ca)
	}
	if err != nil {
		return nil, signers{}, err
	}
	s, err := c.signers(p, ca)
	return files, s, err
}

// readStores copies the broker's certificate and its clients' CAs. It returns a note for each store that it cannot read.
func (p *Plan) readStores(b *Broker, shared tree) (notes []string) {
	i := slices.IndexFunc(p.Listeners, func(l Listener) bool { return configs.Encrypted(l.Protocol) })
	if i < 0 {
		return nil
	}
	settings := b.Settings.Of(p.Listeners[i].Name)
	// If a store fails to open, report an unresolved config provider variable as the likelier cause.
	cause := func(err error, prefix string) error {
		return cmp.Or(b.References.NeedAll(kafkaconf.Prefix(p.Listeners[i].Name)+prefix, prefix), err)
	}
	pair, err := settings.KeyPair()
	if pair != nil {
		err = shared.putPair(listenerCert, listenerKey, pair)
	}
	if err != nil {
		notes = append(notes, fmt.Sprintf("The broker's certificate is not copied: %v.", cause(err, "ssl.key")))
	}
	if p.ClientAuth == configs.ClientAuthNone {
		return notes
	}
	trusted, err := settings.Trusted()
	for _, c := range trusted {
		shared[clientsCA] = append(shared[clientsCA], certificatePEM(c.Raw)...)
	}
	if err != nil {
		notes = append(notes, fmt.Sprintf("The CAs of the broker's clients are not copied: %v.", cause(err, "ssl.truststore")))
	}
	return notes
}

// folder returns the files of a node, and notes on what the operator must add.
func (p *Plan) folder(n Node, s signers, shared tree) (t tree, notes []string, err error) {
	t = tree{tokenFile: shared[tokenFile]}
	if t[configFile], err = p.config(n); err != nil {
		return nil, nil, err
	}
	password := secret()
	storePassword := secret()
	if err := errors.Join(s.putNodeCertificate(t, n), p.putBroker(t, n, password, storePassword)); err != nil || n.Witness {
		return t, nil, err
	}
	t[scramFile] = shared[scramFile]
	if p.makesBackupKey() && p.hasBackup(n) {
		t[backupKeyFile] = shared[backupKeyFile]
	}
	if p.User != "" {
		t[passwordFile] = []byte(password + "\n")
	}
	if p.certified() != nil {
		if err := t.putIssuer(n, p.brokerAddress(n, 0).Host, storePassword); err != nil {
			return nil, nil, err
		}
	}
	if !p.encrypted() {
		return t, nil, nil
	}
	if shared[clientsCA] != nil {
		t[clientsCA] = shared[clientsCA]
	} else if p.ClientAuth != configs.ClientAuthNone {
		notes = append(notes, fmt.Sprintf("Put the CAs of the clients' certificates into %s/%s, as PEM.", n.Folder(), clientsCA))
	}
	more, err := p.putListenerCertificate(t, n, s, shared)
	return t, append(notes, more...), err
}

// putListenerCertificate adds the certificate that a node shows to clients, or returns a note on it.
func (p *Plan) putListenerCertificate(t tree, n Node, s signers, shared tree) (notes []string, _ error) {
	hosts := p.clientHosts(n)
	old, err := tls.X509KeyPair(shared[listenerCert], shared[listenerKey])
	// Node 1 keeps the broker's certificate whatever its names, unless in a bridged container, whose names are only local.
	if err == nil && (p.isFirst(n) && !p.bridged() && !p.hasClientNames() || covers(old.Leaf, hosts)) {
		t[listenerCert] = shared[listenerCert]
		t[listenerKey] = shared[listenerKey]
		return nil, nil
	}
	if err == nil && (p.bridged() || p.hasClientNames()) { // clients bootstrap by the old names on every machine
		hosts = append(hosts, hostsOf(old.Leaf)...)
	}
	if s.listenerCA != nil {
		return nil, s.putListenerCertificate(t, hosts)
	}
	return append(notes, fmt.Sprintf("Node %d needs a certificate for %s that the clients trust. Put it into %s/%s and its key into %[3]s/%[5]s, as PEM, "+
		"or have it issued: lockstep init renew --listener-ca FILE --listener-ca-key FILE.", n.ID, strings.Join(hosts, " and "), n.Folder(), listenerCert, listenerKey)), nil
}

// putBroker adds the file that gives a node's broker its settings.
func (p *Plan) putBroker(t tree, n Node, password, storePassword string) error {
	if p.Containers != nil {
		return p.putCompose(t, n, password, storePassword)
	}
	if !n.Witness {
		lines := p.brokerLines(n, password, storePassword)
		t[brokerFile] = []byte(brokerFileHead + strings.Join(formatLines(lines, false), "\n") + "\n")
		t[freshFile] = []byte(freshFileHead + strings.Join(formatLines(p.freshBroker(n, password, storePassword), false), "\n") + "\n")
	}
	return nil
}

// checkConfig validates a generated configuration by loading it as the node will.
func (p *Plan) checkConfig(n Node, folder string) error {
	cfg, err := configs.Load(filepath.Join(folder, configFile), nil, nil)
	switch {
	case err != nil:
		return fmt.Errorf("nothing is written, because node %d would refuse its configuration; --set and --cluster-id change it:\n%w", n.ID, err)
	case cfg.Node.ID != n.ID || cfg.Raft.TLS.CAFile != p.installed(n, caFile) || cfg.Raft.TLS.CertFile != p.installed(n, nodeCert):
		return fmt.Errorf("nothing is written, because --set or --root changes the id of node %d or the place of its certificates", n.ID)
	}
	return nil
}

// advice returns what the operator must know of this broker.
func (p *Plan) advice(b *Broker) (notes []string) {
	if len(p.Nodes) == 2 {
		notes = append(notes, "Two nodes stop when either fails. Add a third, or a small machine as --witness.")
	}
	if p.Moved {
		notes = append(notes, controllerNote(b.Settings, p.User)...)
	}
	if len(b.Users) > 0 {
		notes = append(notes, fmt.Sprintf("No broker reveals SCRAM passwords. Before the other nodes join, set those of %s again through node 1, with kafka-configs.sh.", strings.Join(b.Users, ", ")))
	}
	for _, l := range p.Listeners {
		notes = append(notes, p.advertisedNote(l)...)
		_, advertised := p.addresses(p.Nodes[0], l)
		byName := kafkaconf.Endpoint{Host: p.Nodes[0].Name, Port: l.published()}
		if p.Moved && len(p.Nodes) > 1 && !p.floats() && advertised.String() != byName.String() {
			notes = append(notes, fmt.Sprintf("Node 1 advertises %s as %s, like the broker. The other nodes advertise their names: edit "+
				"advertised_listeners if clients know them by other names.", l.nodeName(), advertised))
		}
		if l.hasKerberos(b.Settings) {
			notes = append(notes, fmt.Sprintf("%s has GSSAPI: each new broker needs a keytab and a principal for its own machine.", l.nodeName()))
		}
		jaas := false
		for key := range p.Shared {
			jaas = jaas || strings.HasPrefix(key, kafkaconf.Prefix(l.Name)) && strings.HasSuffix(key, "sasl.jaas.config")
		}
		if configs.Authenticated(l.Protocol) && !jaas && p.Containers == nil {
			notes = append(notes, fmt.Sprintf("The logins of %s are in a JAAS file: start the new brokers with a copy of it.", l.nodeName()))
		}
	}
	return notes
}
