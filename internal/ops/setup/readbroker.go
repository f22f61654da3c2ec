package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/broker"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

// Source says where the first broker is read.
type Source struct {
	File          string // its server.properties, its Compose file or the output of docker inspect; may be empty
	Service       string // its name among several containers in File
	Address       string // default: from File
	CommandConfig string // a client's properties; may be empty
	Kind          string // one of BrokerKinds; default: what File or the broker shows
	// Engine queries Docker about a broker in a container. It may be nil.
	Engine  container.Engine
	Offline bool // read only File, and the cluster id in its log directory
	// InUse reports whether a program of this machine has a port. It may be nil.
	InUse func(port int) bool
	// Resolve returns the addresses of a machine. It may be nil.
	Resolve func(host string) ([]string, error)
}

// Broker is what is known of the first broker.
type Broker struct {
	ClusterID string
	// Kind is empty for Apache Kafka and its distributions.
	Kind string
	// Settings are the file's settings, overlaid with the non-default settings that the running broker reports.
	Settings kafkaconf.Properties
	HasFile  bool
	// References are the settings that come from config providers. Dynamic are the dynamic configs.
	References kafkaconf.References
	Dynamic    map[string]string
	// Users are the names of its SCRAM users.
	Users []string
	// Container is nil unless the broker runs in one.
	Container *container.Broker

	notes     []string // on its file
	askedAt   string
	kindGiven bool // by the operator

	lostQuotas brokersettings.Losses
	java       kafkaconf.Properties // of its JVM, if that is known
}

const askTimeout = 10 * time.Second

// ReadBroker reads a broker, and changes nothing.
func ReadBroker(ctx context.Context, s Source) (*Broker, error) {
	b, err := readSettings(ctx, s)
	if err == nil {
		err = b.nameKind(s.Kind)
	}
	if err != nil {
		return nil, err
	}
	return b, b.complete(ctx, s)
}

func readSettings(ctx context.Context, s Source) (*Broker, error) {
	if s.File == "" {
		return &Broker{Settings: kafkaconf.Properties{}}, nil
	}
	if raw, _ := smallfile.Read(s.File); isRedpandaFile(raw) { // readBrokerFile reports an error
		return readRedpanda(s.File, raw)
	} else if container.IsContainerFile(raw) {
		b, err := readContainer(ctx, s, raw)
		if err != nil {
			return nil, fmt.Errorf("--broker-config %s: %w", s.File, err)
		}
		return b, nil
	}
	raw, written, err := readBrokerFile(s.File)
	if err != nil {
		return nil, err
	}
	if strings.Contains(string(raw), blockBegin) {
		return nil, fmt.Errorf("%s has Lockstep's lines already: lockstep init add adds a node to that cluster; to begin again, restore %[1]s%s", s.File, backupSuffix)
	}
	b, err := newBroker(written, kafkaconf.Here())
	if err != nil {
		return nil, fmt.Errorf("--broker-config %s: %w", s.File, err)
	}
	b.java = runningJava(s.File)
	if kafkaconf.HidesFirstSetting(raw) {
		b.notes = append(b.notes, "The broker's file begins with a byte order mark, so Kafka ignores the setting in its first line, and init does not. Save it as UTF-8 without that mark, or delete the line and run init again.")
	}
	return b, nil
}

// newBroker builds a Broker from its startup settings. around is the environment that resolves config providers.
func newBroker(written map[string]string, around kafkaconf.ProviderInputs) (*Broker, error) {
	b := &Broker{HasFile: true}
	b.Settings, b.References = kafkaconf.Properties(written).Resolve(around)
	if b.References.Need(kafkaconf.KeyAdvertised) != nil {
		delete(b.Settings, kafkaconf.KeyAdvertised) // the running broker reports it, or Create refuses
	}
	err := cmp.Or(checkKind(b.Settings), b.References.Need(kafkaconf.KeyListeners, kafkaconf.KeyProtocols, kafkaconf.KeyControllers))
	if err == nil {
		_, _, err = b.Settings.Listeners()
	}
	return b, err
}

// complete adds what the running broker reports or, with Offline, only the stored cluster id.
func (b *Broker) complete(ctx context.Context, s Source) error {
	if s.Offline {
		b.ClusterID = storedClusterID(b.Settings)
		if b.Container != nil {
			b.ClusterID = b.Container.ClusterID()
		}
		return nil
	}
	client := kafkaconf.Properties{}
	if s.CommandConfig != "" {
		var err error
		if client, err = kafkaconf.ReadClient(s.CommandConfig); err != nil {
			return fmt.Errorf("--command-config: %w", err)
		}
	}
	addr, host, err := b.address(ctx, s.Address, client)
	if err != nil {
		return err
	}
	b.askedAt = addr
	secure, login, err := kafkaconf.ClientSecurity(client, host)
	if err != nil {
		return fmt.Errorf("--command-config: %w; with --offline only the broker's file is read", err)
	}
	admin := broker.NewAdmin(broker.Config{BootstrapServer: addr, TLS: secure, SASL: login, RequestTimeout: askTimeout})
	return errors.Join(b.ask(ctx, admin, addr, client.ClientProtocol()), admin.Close())
}

// readBrokerFile reads a server.properties, and refuses other files.
func readBrokerFile(path string) ([]byte, kafkaconf.Properties, error) {
	raw, err := smallfile.Read(path)
	if err != nil {
		return nil, nil, fmt.Errorf("--broker-config: %w", err)
	}
	entries, err := kafkaconf.Parse(raw)
	props := kafkaconf.Collect(entries)
	if err == nil && len(props) == 0 {
		err = errors.New("it has no settings: name the broker's server.properties, or its Compose file")
	}
	if err == nil && props["zk.connect"] != "" {
		err = errors.New("zk.connect is a setting of Kafka 0.7, and a node needs Kafka 2.5 or later: upgrade the broker first")
	}
	if err == nil && cmp.Or(props[kafkaconf.KeyListeners], props["process.roles"], props["zookeeper.connect"], props["log.dirs"]) == "" {
		err = errors.New("it sets none of listeners, process.roles and log.dirs: name the broker's server.properties")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("--broker-config %s: %w", path, err)
	}
	return raw, props, nil
}

// storedClusterID returns the id with which the broker's disk was formatted, "" if it is not found.
func storedClusterID(p kafkaconf.Properties) string {
	for _, dir := range slices.Concat(p.List("log.dirs"), p.List("log.dir")) {
		if meta, err := kafkaconf.Read(filepath.Join(dir, "meta.properties")); err == nil {
			return meta["cluster.id"]
		}
	}
	return ""
}

// address returns where to ask the broker, and the name that its certificate must have.
func (b *Broker) address(ctx context.Context, given string, client kafkaconf.Properties) (addr, host string, err error) {
	if servers := client.List("bootstrap.servers"); given == "" && !b.HasFile && len(servers) > 0 {
		given = servers[0]
	}
	if given != "" || !b.HasFile {
		addr = cmp.Or(given, cutoff.UsualAddress)
		if host, _, err = net.SplitHostPort(addr); err != nil {
			return "", "", fmt.Errorf("the broker's address %q: write host:port", addr)
		}
		return addr, host, nil
	}
	listeners, _, _ := b.Settings.Listeners() // newBroker has checked them
	for _, l := range listeners {
		if l.Protocol != client.ClientProtocol() {
			continue
		}
		if at := b.reached(ctx, l); at.Port != 0 {
			return at.String(), cmp.Or(l.Advertised.Host, at.Host), nil
		}
	}
	if b.Container != nil {
		return "", "", fmt.Errorf("this machine reaches no listener of the container with the protocol %q: start it, run init as a user of docker, and pass --command-config if it needs TLS or a login; --broker names its address", client.ClientProtocol())
	}
	return "", "", fmt.Errorf("the broker has no listener with the protocol %q: pass --command-config with the properties of an administrator's client, as for kafka-configs.sh", client.ClientProtocol())
}
