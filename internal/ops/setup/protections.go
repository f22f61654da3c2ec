package setup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/adopt/ignored"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/ops/yamlfile"
)

const givenUpKey = "broker.given_up"

// compared describes a broker with these settings of the operator's. inEffect is nil before a migration.
func compared(settings, inEffect, java kafkaconf.Properties, node configs.Config) brokersettings.Broker {
	b := brokersettings.Broker{Settings: settings, InEffect: inEffect, Java: java}
	clients, _, _ := settings.Listeners() // editBrokerFile refuses a file whose listeners cannot be read
	for _, l := range clients {
		b.Listeners = append(b.Listeners, configs.Listener{Name: l.Name, Port: l.Bound.Port, Protocol: l.Protocol})
	}

	private := looseEndpoint(node.Broker.BootstrapServer).Port
	isClients := slices.ContainsFunc(node.Listeners, func(l configs.Listener) bool { return l.Port == private }) // as in some containers
	if !isClients && slices.ContainsFunc(b.Listeners, func(l configs.Listener) bool { return l.Port == private }) {
		b.Listeners = nil
	}
	return b
}

// checkProtections fails if the cluster would be less safe than the broker in a way that the operator has not accepted. dir has
// the nodes' folders.
func (p *Plan) checkProtections(b *Broker, dir string) error {
	node, err := configs.Read(filepath.Join(dir, p.Nodes[0].Folder(), configFile), nil, nil)
	if err != nil {
		return err
	}
	lost := brokersettings.Compare(compared(b.Settings, nil, b.java, node), node)
	maps.Copy(lost, b.lostQuotas)

	var private []string
	for _, l := range p.Listeners {
		if l.Allowed != nil {
			private = append(private, fmt.Sprintf("%q at port %d", l.Name, l.published()))
		}
	}
	if private != nil && p.hidesClients() {
		lost["allowed_clients"] = "Rootless container engines and Docker Desktop hide the clients' addresses, so these private listeners " +
			"would be open to the network: " + strings.Join(private, ", ") + ". Protect their ports with a firewall, or leave them out of --listeners."
	}
	return lost.Check(node.Broker.GivenUp)
}

// revocationNote is for a broker whose JVM checks revocation, which ssl.crl_file takes over.
func (p *Plan) revocationNote(b *Broker) []string {
	if !p.Moved || p.certified() == nil || !brokersettings.ChecksRevocation(b.java) {
		return nil
	}
	return []string{"The broker's JVM has -D" + brokersettings.CheckRevocation + ". " + brokersettings.RevocationOnBroker}
}

func (p *Plan) listenerNames() (names []string) {
	for _, l := range p.Listeners {
		names = append(names, l.Name)
	}
	return names
}

// planGivenUp adds the names of the flag to the node's configuration.
func (in *installer) planGivenUp() error {
	known := in.cfg.Broker.GivenUp
	if own, err := configs.Read(filepath.Join(in.dir, configFile), nil, nil); err == nil && in.installed() && !in.forcesNodeFiles() {
		known = own.Broker.GivenUp
	}
	in.cfg.Broker.GivenUp = slices.Compact(slices.Sorted(slices.Values(slices.Concat(known, in.GiveUp))))
	if !slices.ContainsFunc(in.GiveUp, func(name string) bool { return !slices.Contains(known, name) }) {
		return nil
	}
	return in.editConfig(func(config []byte) ([]byte, error) {
		return yamlfile.WithValue(config, givenUpKey, yamlfile.List(in.cfg.Broker.GivenUp...), "")
	})
}

// checkBrokerFile checks a file that is about to get Lockstep's lines. A broker without clients has only delete.topic.enable to
// lose, which those lines override.
func (in *installer) checkBrokerFile(settings kafkaconf.Properties) error {
	lost := brokersettings.Compare(compared(settings, nil, runningJava(in.BrokerFile), in.cfg), in.cfg)
	if !in.inService() {
		maps.DeleteFunc(lost, func(name, _ string) bool { return name != synonyms.DeleteTopicEnable })
	}
	return lost.Check(nil)
}

// CheckProtections fails if the running broker or its file has a protection that the cluster would not keep, unless the operator
// has given it up.
func (n *FirstNode) CheckProtections(ctx context.Context, f *BrokerFile, b ignored.Broker) error {
	running, err := ignored.SettingsInUse(ctx, b)
	if err != nil {
		return fmt.Errorf("read the broker's settings: %s", err.Error()) // its cause would get advice on the admin port
	}
	lost, err := ignored.LostQuotas(ctx, b)
	if err != nil {
		return errors.New(err.Error())
	}

	settings := resolvedSettings(f.raw)
	maps.Copy(settings, running)
	maps.Copy(lost, brokersettings.Compare(compared(settings, nil, runningJava(f.Path), n.in.cfg), n.in.cfg))
	return lost.Check(n.in.cfg.Broker.GivenUp)
}
