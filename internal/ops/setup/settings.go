package setup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/ops/kafkaconf"
)

// checkKind rejects the settings of a controller-only process.
func checkKind(settings kafkaconf.Properties) error {
	if slices.Equal(settings.List("process.roles"), []string{"controller"}) {
		return errors.New("these are the settings of a controller (process.roles): name those of the broker")
	}
	return nil
}

// listenerKeys are the settings from which a broker's listeners are read.
var listenerKeys = []string{kafkaconf.KeyListeners, kafkaconf.KeyProtocols, kafkaconf.KeyControllers, kafkaconf.KeyAdvertised}

// check fails if a setting that init needs has an unresolved config provider variable. Other variables are copied to the new
// brokers unresolved.
func (b *Broker) check() error {
	needed := slices.Concat(listenerKeys, brokersettings.Translated())
	for _, key := range slices.Sorted(maps.Keys(b.References)) {
		if strings.HasSuffix(key, "ssl.client.auth") { // a guess would let clients in without a certificate
			needed = append(needed, key)
		}
	}
	if err := checkKind(b.Settings); err != nil {
		return err
	}
	return b.References.Need(needed...)
}

// takeSettings derives the node and broker settings that preserve the existing broker's behaviour. It returns notes on the
// settings whose effect changes.
func (p *Plan) takeSettings(b *Broker, sets []string) (notes []string) {
	listeners := p.listenerNames()
	topicBatch, _ := strconv.ParseInt(b.Dynamic[kafkaconfig.MaxMessageBytes], 10, 64) // 0 if no topic has one
	v := brokersettings.Judge(brokersettings.Move{Settings: b.Settings, Listeners: listeners, Nodes: len(p.Nodes), TopicBatch: topicBatch, Sets: sets})
	p.Settings = v.Sets
	p.Shared = kafkaconf.Properties{}
	var variables []string
	for key, value := range brokersettings.ForKafka4(b.Settings) {
		treatment := brokersettings.TreatmentOf(key, listeners)
		if _, lifted := v.Lines[key]; lifted || treatment != brokersettings.Copied && (treatment != brokersettings.Access || p.User == "") {
			continue
		}
		// Copy authentication settings unresolved, because their values may be secrets.
		if ref, is := b.References[key]; is && (treatment == brokersettings.Access || ref.Err != nil) {
			value = ref.Text
			variables = append(variables, ref.Variables...)
		}
		p.Shared[key] = value
	}
	maps.Copy(p.Shared, v.Lines)
	return slices.Concat(b.notes, v.Notes, p.shareProviders(b, variables), b.dynamicNotes(v.Lines))
}

// shareProviders gives the new brokers the config providers that their lines refer to.
func (p *Plan) shareProviders(b *Broker, variables []string) []string {
	if variables == nil {
		return nil
	}
	for key, value := range b.Settings {
		if strings.HasPrefix(key, kafkaconf.KeyProviders) {
			p.Shared[key] = value
		}
	}
	slices.Sort(variables)
	return []string{fmt.Sprintf("The new brokers' lines refer to config providers, whose values are not copied. Give each machine what these need: %s.",
		strings.Join(slices.Compact(variables), ", "))}
}

// dynamicNotes names the dynamic configs that would override the broker's new lines.
func (b *Broker) dynamicNotes(lifted map[string]string) (notes []string) {
	lines := maps.Clone(singleBroker)
	maps.Copy(lines, lifted)
	for _, key := range slices.Sorted(maps.Keys(lines)) {
		if value, is := b.Dynamic[key]; is && value != lines[key] {
			notes = append(notes, fmt.Sprintf("%s is a dynamic config, which overrides the broker's new lines. Delete it with kafka-configs.sh before the restart.", key))
		}
	}
	return notes
}

// advertisedNote warns if node 1 will advertise a different address for a listener than the broker did.
func (p *Plan) advertisedNote(l Listener) []string {
	old := cmp.Or(l.Advertised, l.Bound)
	_, advertised := p.addresses(p.Nodes[0], l)
	host, _ := cleanHost(old.Host)
	if !p.Moved || old.Port == advertised.Port && (old.Everywhere() || host == advertised.Host || host == p.BootstrapName) {
		return nil
	}
	if p.floats() && l.floats() && host != "" && !kafkaconf.IsLoopback(host) {
		return []string{fmt.Sprintf("The broker advertises %s as %s, and node 1 will advertise %s. Applications that know only the old "+
			"name cannot start while that machine is down. For them, make it the first name in --floating, and give the machine "+
			"another name.", l.nodeName(), old, advertised)}
	}
	return []string{fmt.Sprintf("The broker advertises %s as %s, and node 1 will advertise %s, because clients must reach every node. "+
		"Clients that come through a tunnel or a published port and cannot reach the new address will stop. For them, give each node an "+
		"address of its own in advertised_listeners of its %s.",
		l.nodeName(), old, advertised, configFile)}
}
