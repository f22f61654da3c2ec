package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/ops/kafkaconf"
)

// errSecured rejects a broker other than Kafka that has security settings, which the new brokers would not get.
var errSecured = errors.New("init copies TLS, users and ACLs only from Apache Kafka, and the new brokers would be open to all: " +
	"write the nodes' configurations by hand, as docs/operating/security.md says")

// nameKind applies --broker-kind.
func (b *Broker) nameKind(name string) error {
	switch {
	case name == "":
		return nil
	case !slices.Contains(BrokerKinds(), name):
		return fmt.Errorf("--broker-kind %q: use one of %s", name, strings.Join(BrokerKinds(), ", "))
	case b.Kind != "" && b.Kind != name:
		return fmt.Errorf("--broker-kind %s: --broker-config is that of %s; leave one of them out", name, kinds[b.Kind].name)
	}
	b.kindGiven = true
	if name == kindKafka {
		return nil
	}
	return b.setKind(name)
}

// setKind marks b as an implementation other than Kafka, and applies that implementation's defaults.
func (b *Broker) setKind(name string) error {
	if b.HasFile && b.Container == nil && b.Kind != name {
		return fmt.Errorf("the broker is of the kind %s, and --broker-config is not its file: leave that out, or name its redpanda.yaml if it has one", name)
	}
	b.Kind = name
	for _, defaults := range []kafkaconf.Properties{kinds[name].defaults, lenient} {
		for key, value := range defaults {
			b.Settings[key] = cmp.Or(b.Settings[key], value)
		}
	}
	return nil
}

// kindOf detects the broker implementation from its cluster id and settings. Every Kafka release returns log.dir and broker.id in
// DescribeConfigs, even if they are unset.
func (b *Broker) kindOf(settings map[string]string, described bool) string {
	for name, k := range kinds {
		if k.clusterID != "" && strings.HasPrefix(b.ClusterID, k.clusterID) {
			return name
		}
	}
	_, dir := settings["log.dir"]
	_, id := settings["broker.id"]
	if described && !b.HasFile && !dir && !id {
		return kindOther
	}
	return b.Kind
}

// askKind detects a running broker that is not Kafka, and reads its settings. id and advertised are from its Metadata; addr and
// protocol are how it was reached. Kind stays empty for Kafka.
func (b *Broker) askKind(ctx context.Context, admin *broker.Admin, id int32, addr, advertised, protocol string) error {
	settings, err := admin.Settings(ctx, id) // askSettings reports Kafka's error, and others need not respond
	if name := b.kindOf(settings, err == nil); name != "" && !b.kindGiven {
		if err := b.setKind(name); err != nil {
			return err
		}
	}
	if b.Kind == "" {
		return nil
	}
	if b.ClusterID == "redpanda.initializing" {
		return fmt.Errorf("the broker at %s is still starting: try again", addr)
	}
	for _, key := range kinds[b.Kind].reported {
		if settings[key] != "" {
			b.Settings[key] = settings[key]
		}
	}
	if protocol != configs.ProtocolPlaintext {
		return fmt.Errorf("the broker at %s is of the kind %s, and speaks %s: %w", addr, b.Kind, protocol, errSecured)
	}
	if acls, _ := admin.ACLs(ctx); len(acls) > 0 { // a broker without ACLs may not know the request
		return fmt.Errorf("the broker at %s is of the kind %s, and has ACLs: %w; or delete them if it does not enforce them", addr, b.Kind, errSecured)
	}
	b.Dynamic = map[string]string{}
	b.askTopics(ctx, admin)
	if b.Container != nil {
		return nil
	}
	return b.takeOtherListeners(settings[kafkaconf.KeyListeners], addr, advertised)
}

// takeOtherListeners checks the file's listeners against those that the broker reports, if it does.
// Without a file only the listener that was dialled is known to need no login.
func (b *Broker) takeOtherListeners(reported, addr, advertised string) error {
	var running []kafkaconf.Endpoint
	for item := range strings.SplitSeq(reported, ",") {
		if _, at, ok := strings.Cut(item, "://"); ok {
			running = append(running, looseEndpoint(at))
		}
	}
	if b.HasFile {
		inFile, _, _ := b.Settings.Listeners() // newBroker has checked them
		if running != nil && !slices.EqualFunc(inFile, running, func(l kafkaconf.Listener, at kafkaconf.Endpoint) bool { return l.Bound == at }) {
			return fmt.Errorf("the broker runs with the listeners %q, and --broker-config has others: name the file that it was started with", reported)
		}
		return nil
	}
	dialled := looseEndpoint(addr)
	l := kafkaconf.Listener{Name: configs.ProtocolPlaintext, Protocol: configs.ProtocolPlaintext, Bound: kafkaconf.Endpoint{Port: dialled.Port}, Advertised: looseEndpoint(advertised)}
	switch {
	case len(running) > 1:
		return fmt.Errorf("the broker has the listeners %q, and does not report which need TLS or a login: pass its redpanda.yaml as "+
			"--broker-config; any other broker must have one listener", reported)
	case len(running) == 1:
		l.Bound = running[0]
	case kafkaconf.IsLoopback(dialled.Host) && kafkaconf.IsLoopback(l.Advertised.Host):
		l.Bound = dialled // nothing shows that other machines reach it, so it is not opened unasked
	}
	own := kafkaconf.Properties{}
	own.SetListeners([]kafkaconf.Listener{l})
	maps.Copy(b.Settings, own)
	if _, _, err := b.Settings.Listeners(); err != nil {
		return fmt.Errorf("the broker's listener: %w", err)
	}
	return nil
}

// looseEndpoint parses host:port, and accepts an IPv6 host without brackets. Malformed input yields port 0.
func looseEndpoint(text string) kafkaconf.Endpoint {
	host, port, err := net.SplitHostPort(text)
	if i := strings.LastIndex(text, ":"); err != nil && i >= 0 {
		host = text[:i]
		port = text[i+1:]
	}
	number, _ := strconv.ParseUint(port, 10, 16)
	return kafkaconf.Endpoint{Host: host, Port: int(number)}
}
