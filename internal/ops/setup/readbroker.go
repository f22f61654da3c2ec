package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

// Source says where the first broker is read.
type Source struct {
	File          string // its server.properties, its Compose file or the output of docker inspect; may be empty
	Service       string // its name among several containers in File
	Address       string // default: from File
	CommandConfig string // a client's properties; may be empty
	Offline       bool   // read only File, and the cluster id in its log directory
}

// Broker is what is known of the first broker.
type Broker struct {
	ClusterID string
	// Settings are the file's, and over them what the running broker reports as set.
	Settings kafkaconf.Properties
	HasFile  bool
	// References are the settings that come from config providers. Dynamic are the dynamic configs.
	References kafkaconf.References
	Dynamic    map[string]string
	// Users have SCRAM passwords.
	Users []string
	// Container is nil unless the broker runs in one.
	Container *container.Broker

	notes   []string // on its file
	askedAt string
}

const askTimeout = 10 * time.Second

// ReadBroker reads a broker, and changes nothing.
func ReadBroker(ctx context.Context, s Source) (*Broker, error) {
	b, err := readSettings(ctx, s)
	if err != nil {
		return nil, err
	}
	return b, b.complete(ctx, s)
}

func readSettings(ctx context.Context, s Source) (*Broker, error) {
	if s.File == "" {
		return &Broker{Settings: kafkaconf.Properties{}}, nil
	}
	if raw, _ := kafkaconf.ReadFile(s.File); container.Describes(raw) { // readBrokerFile reports an error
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
	if kafkaconf.HidesFirstSetting(raw) {
		b.notes = append(b.notes, "The broker's file begins with a byte order mark, so Kafka ignores the setting in its first line, and init does not. Save it as UTF-8 without that mark, or delete the line and run init again.")
	}
	return b, nil
}

// newBroker returns a broker with the settings that it is started with, wherever they are written.
// Its config providers read from around.
func newBroker(written map[string]string, around kafkaconf.Surroundings) (*Broker, error) {
	b := &Broker{HasFile: true}
	b.Settings, b.References = kafkaconf.Properties(written).Resolve(around)
	if b.References.Need(kafkaconf.KeyAdvertised) != nil {
		delete(b.Settings, kafkaconf.KeyAdvertised) // the running broker tells it, or Create refuses
	}
	err := cmp.Or(checkKind(b.Settings), b.References.Need(kafkaconf.KeyListeners, kafkaconf.KeyProtocols, kafkaconf.KeyControllers))
	if err == nil {
		_, _, err = b.Settings.Listeners()
	}
	return b, err
}

// complete adds what the running broker tells, or with Offline its log directory.
func (b *Broker) complete(ctx context.Context, s Source) error {
	if s.Offline {
		if b.ClusterID = storedClusterID(b.Settings); b.Container != nil {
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
	addr, host, err := b.address(s.Address, client)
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
	raw, err := kafkaconf.ReadFile(path)
	if err != nil {
		return nil, nil, fmt.Errorf("--broker-config: %w", err)
	}
	entries, err := kafkaconf.Parse(raw)
	props := kafkaconf.Collect(entries)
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
func (b *Broker) address(given string, client kafkaconf.Properties) (addr, host string, err error) {
	if servers := client.List("bootstrap.servers"); given == "" && !b.HasFile && len(servers) > 0 {
		given = servers[0]
	}
	if given != "" || !b.HasFile {
		addr = cmp.Or(given, "127.0.0.1:9092")
		if host, _, err = net.SplitHostPort(addr); err != nil {
			return "", "", fmt.Errorf("the broker's address %q: write host:port", addr)
		}
		return addr, host, nil
	}
	listeners, _, _ := b.Settings.Listeners() // newBroker has checked them
	for _, l := range listeners {
		if at := b.reached(l); l.Protocol == client.ClientProtocol() && at.Port != 0 {
			return at.String(), cmp.Or(l.Advertised.Host, at.Host), nil
		}
	}
	if b.Container != nil {
		return "", "", fmt.Errorf("the container publishes no listener with the protocol %q: pass --broker with the container's address and port, and --command-config if that needs TLS or a login", client.ClientProtocol())
	}
	return "", "", fmt.Errorf("the broker has no listener with the protocol %q: pass --command-config with the properties of an administrator's client, as for kafka-configs.sh", client.ClientProtocol())
}

func (b *Broker) ask(ctx context.Context, admin *broker.Admin, addr, protocol string) error {
	nodes, err := admin.Nodes(ctx)
	if err == nil {
		b.ClusterID, err = admin.ClusterID(ctx)
	}
	switch {
	case err != nil:
		// The cause is not wrapped: the general advice for it is about nodes.
		cause := strings.NewReplacer("broker.ssl and broker.security_protocol", "--command-config", "broker.sasl", "--command-config").Replace(err.Error())
		return fmt.Errorf("no Kafka broker responds to %s at %s: %s; start it, or pass --broker and --command-config; --new is for a cluster without a broker in service", protocol, addr, cause)
	case len(nodes) == 0:
		return fmt.Errorf("the broker at %s is still starting: try again", addr)
	case len(nodes) > 1:
		return fmt.Errorf("the broker at %s belongs to a cluster of %d: Lockstep stands in front of single brokers", addr, len(nodes))
	}
	id := slices.Collect(maps.Keys(nodes))[0]
	if err := b.askSettings(ctx, admin, id); err != nil {
		return err
	}
	if b.Settings[kafkaconf.KeyListeners] == "" { // Kafka's default, or another broker than Kafka
		_, port, _ := net.SplitHostPort(addr) // it was dialled
		b.Settings[kafkaconf.KeyListeners] = protocol + "://:" + port
		b.Settings[kafkaconf.KeyAdvertised] = protocol + "://" + nodes[id]
	}
	users, _ := admin.Users(ctx) // only for advice, and many brokers have none
	for _, u := range users {
		b.Users = append(b.Users, strconv.Quote(u.Name))
	}
	slices.Sort(b.Users)
	b.Users = slices.Compact(b.Users)
	return nil
}

// askSettings lays the running broker's settings over the file's. New listeners in the file
// would have no effect if the broker takes its own from elsewhere.
func (b *Broker) askSettings(ctx context.Context, admin *broker.Admin, id int32) error {
	static, err := admin.SettingsFrom(ctx, id, kmsg.ConfigSourceStaticBrokerConfig)
	var dynamic map[string]string
	if err == nil {
		dynamic, err = admin.SettingsFrom(ctx, id, kmsg.ConfigSourceDynamicBrokerConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	}
	if err != nil {
		return fmt.Errorf("read the broker's settings: %w; pass --command-config of a user with DESCRIBE_CONFIGS on the cluster, or --offline", err)
	}
	for _, key := range []string{kafkaconf.KeyListeners, kafkaconf.KeyAdvertised, kafkaconf.KeyProtocols} {
		if dynamic[key] != "" {
			return fmt.Errorf("the broker has %s as a dynamic setting, which would override its file: write it into the file, and delete it with kafka-configs.sh", key)
		}
	}
	inFile, _, _ := b.Settings.Listeners() // newBroker has checked them
	maps.Copy(b.Settings, static)
	maps.Copy(b.Settings, dynamic)
	b.Dynamic = dynamic
	for key, ref := range b.References {
		if _, overridden := dynamic[key]; overridden {
			delete(b.References, key)
		} else if _, told := static[key]; told {
			ref.Err = nil // the broker has resolved it
			b.References[key] = ref
		}
	}
	running, _, err := b.Settings.Listeners()
	if err != nil {
		return fmt.Errorf("the broker's settings: %w", err)
	}
	if b.HasFile && !slices.EqualFunc(inFile, running, func(a, b kafkaconf.Listener) bool { return a.Name == b.Name && a.Bound == b.Bound }) {
		return fmt.Errorf("the broker runs with the listeners %q, and --broker-config has others: name the file that it was started with, and set them there instead of by --override", b.Settings[kafkaconf.KeyListeners])
	}
	return nil
}
