package setup

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
)

var (
	redpandaSection = regexp.MustCompile(`(?m)^\x{FEFF}?["']?redpanda["']?[ \t]*:`)
	composeKeys     = regexp.MustCompile(`(?m)^(services|[ \t]+image)[ \t]*:`)
	redpandaName    = regexp.MustCompile(`^[A-Za-z0-9_.-]+$`)
)

// isRedpandaFile reports whether raw is meant as a redpanda.yaml, even a broken one.
func isRedpandaFile(raw []byte) bool { return redpandaSection.Match(raw) && !composeKeys.Match(raw) }

// redpandaListener is an entry of kafka_api, advertised_kafka_api or kafka_api_tls.
type redpandaListener struct {
	Name    string `yaml:"name"`
	Address string `yaml:"address"`
	Port    string `yaml:"port"`
	Login   string `yaml:"authentication_method"`
	TLS     bool   `yaml:"enabled"`
}

// redpandaListeners may be written as a list, or as its only entry.
type redpandaListeners []redpandaListener

// UnmarshalYAML implements yaml.Unmarshaler.
func (all *redpandaListeners) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.MappingNode {
		n = &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{n}}
	}
	return n.Decode((*[]redpandaListener)(all))
}

func (l redpandaListener) endpoint() (kafkaconf.Endpoint, error) {
	at := kafkaconf.Endpoint{Host: l.Address}
	port, err := strconv.ParseUint(l.Port, 10, 16)
	at.Port = int(port)
	if err != nil || port == 0 {
		return at, fmt.Errorf("the port %q of a listener: write one from 1 to 65535", l.Port)
	}
	if !at.Everywhere() {
		_, err = cleanHost(l.Address)
	}
	return at, err
}

// redpandaFile is what init needs of the section redpanda.
type redpandaFile struct {
	API        redpandaListeners `yaml:"kafka_api"`
	Advertised redpandaListeners `yaml:"advertised_kafka_api"`
	TLS        redpandaListeners `yaml:"kafka_api_tls"`
	Seeds      []yaml.Node       `yaml:"seed_servers"`
	SASL       bool              `yaml:"enable_sasl"`
	ACLs       bool              `yaml:"kafka_enable_authorization"`
}

// readRedpanda reads a redpanda.yaml.
func readRedpanda(path string, raw []byte) (*Broker, error) {
	b, err := parseRedpanda(raw)
	if err != nil {
		return nil, fmt.Errorf("--broker-config %s: %w", path, err)
	}
	return b, nil
}

func parseRedpanda(raw []byte) (*Broker, error) {
	var file struct {
		Redpanda *redpandaFile `yaml:"redpanda"`
	}
	if err := yaml.Unmarshal(raw, &file); err != nil {
		return nil, fmt.Errorf("it is not a valid redpanda.yaml: %w", err)
	}
	if file.Redpanda == nil {
		return nil, errors.New("its section redpanda is empty: name the file that Redpanda was started with")
	}
	listeners, err := file.Redpanda.listeners()
	if err != nil {
		return nil, err
	}
	b := &Broker{HasFile: true, Kind: kindRedpanda, Settings: kafkaconf.Properties{}}
	b.Settings.SetListeners(listeners)
	if _, _, err := b.Settings.Listeners(); err != nil {
		return nil, fmt.Errorf("redpanda.kafka_api: %w", err)
	}
	return b, b.setKind(kindRedpanda)
}

func (f *redpandaFile) listeners() (all []kafkaconf.Listener, err error) {
	secured := func(l redpandaListener) bool { return l.TLS || l.Login != "" && l.Login != "none" }
	switch {
	case len(f.Seeds) > 1:
		return nil, fmt.Errorf("redpanda.seed_servers names a cluster of %d: Lockstep works only with single-node brokers", len(f.Seeds))
	case f.SASL || f.ACLs || slices.ContainsFunc(slices.Concat(f.API, f.TLS), secured):
		return nil, fmt.Errorf("this Redpanda has TLS, logins or ACLs: %w", errSecured)
	case len(f.API) == 0:
		f.API = redpandaListeners{{Address: "127.0.0.1", Port: "9092"}} // Redpanda's default
	}
	advertisedByName := make(map[string]redpandaListener)
	for _, l := range f.Advertised {
		advertisedByName[l.Name] = l
	}
	for _, in := range f.API {
		l := kafkaconf.Listener{Name: strings.ToUpper(cmp.Or(in.Name, configs.ProtocolPlaintext)), Protocol: configs.ProtocolPlaintext}
		if !redpandaName.MatchString(l.Name) {
			return nil, fmt.Errorf("redpanda.kafka_api: the name %q: use letters, digits, dots, dashes and underscores", in.Name)
		}
		if l.Bound, err = in.endpoint(); err != nil {
			return nil, fmt.Errorf("redpanda.kafka_api: %w", err)
		}
		if advertised, ok := advertisedByName[in.Name]; ok {
			if l.Advertised, err = advertised.endpoint(); err != nil {
				return nil, fmt.Errorf("redpanda.advertised_kafka_api: %w", err)
			}
		}
		all = append(all, l)
	}
	return all, nil
}
