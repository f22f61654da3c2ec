package kubemove

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/ops/kafkaconf"
)

const (
	keyAuthorizer = "authorizer.class.name"
	keySuperUsers = "super.users"
	keyEveryone   = "allow.everyone.if.no.acl.found"
	anonymous     = "User:ANONYMOUS"
	// hidden stands for a sensitive value, which the broker does not return.
	hidden = "COPY_FROM_THE_OLD_BROKER"
)

// Values is what the chart gives its own brokers and its nodes.
type Values struct {
	Brokers   kafkaconf.Properties
	NodesFile string
	Environ   []string // of the nodes
	Changed   []string // the settings that are meant to differ from the old broker's
}

// oldSettings are the old broker's settings that the cluster must preserve, as in effect on its client listener and under Kafka
// 4's names. They are stored in the plan, because later Jobs cannot reach that broker.
type oldSettings struct {
	Set      kafkaconf.Properties `json:"set"`
	Defaults kafkaconf.Properties `json:"defaults"` // its Kafka release's defaults for the unset settings
	SASL     bool                 `json:"sasl"`     // clients log in
	Login    bool                 `json:"login"`    // node 1 logs in
}

// treatmentOf looks up a setting whose listener.name. prefix was already removed.
func treatmentOf(key string) brokersettings.Treatment {
	return brokersettings.TreatmentOf(kafkaconf.Prefix("any")+key, []string{"any"})
}

func ofSASL(key string) bool {
	return strings.Contains(key, "sasl.") || strings.HasSuffix(key, "connections.max.reauth.ms")
}

// set returns the broker's explicitly configured settings.
func (inv *inventory) set() kafkaconf.Properties {
	set := maps.Clone(inv.settings)
	maps.DeleteFunc(set, func(key, _ string) bool {
		_, builtIn := inv.builtIn[key]
		return builtIn && key != "log."+kafkaconfig.TimestampDifferenceMaxMs // Kafka 4 has another default
	})
	return set
}

func (inv *inventory) oldSettings(clients *kafkaconf.Listener, login bool) oldSettings {
	set := kafkaconf.Properties(brokersettings.ForKafka4(inv.set()))
	for _, key := range inv.hidden {
		if key != "sasl.jaas.config" { // a broker reads it only with a listener's prefix
			set[key] = hidden
		}
	}
	old := oldSettings{Set: set.Of(clients.Name), Defaults: kafkaconf.Properties{}, SASL: configs.Authenticated(clients.Protocol), Login: login}
	maps.Copy(old.Defaults, inv.builtIn)
	for _, all := range []kafkaconf.Properties{old.Set, old.Defaults} {
		maps.DeleteFunc(all, func(key, _ string) bool {
			return !old.shares(key) && !slices.Contains(brokersettings.Translated(), key)
		})
	}
	return old
}

// checkProtections refuses if the cluster would be less safe than the broker in a way that the operator has not accepted.
func (p *planner) checkProtections() {
	set := p.set()
	for _, key := range p.hidden {
		set[key] = hidden
	}
	lost := brokersettings.LostProtections(set.Of(p.listenerAt(p.desired.port).Name), nil)
	maps.Copy(lost, p.lostQuotas)

	err := lost.CheckWith(p.desired.values.Changed, func(names []string) string {
		return "add " + strings.Join(names, ", ") + " to takeover.changedSettings"
	})
	if err != nil {
		p.obstacles = append(p.obstacles, err)
	}
}

// shares reports whether all brokers need the same value for key. Config providers are skipped: values arrive resolved.
func (o oldSettings) shares(key string) bool {
	treatment := treatmentOf(key)
	return treatment == brokersettings.Copied || treatment == brokersettings.Access && !strings.HasPrefix(key, kafkaconf.KeyProviders) && (o.SASL || !ofSASL(key))
}

// comparison collects the values that the chart lacks.
type comparison struct {
	old      oldSettings
	values   Values
	nodes    configs.Config
	listener string               // of the chart's brokers, for clients
	has      kafkaconf.Properties // as that listener sees them
	lines    kafkaconf.Properties // to add to broker.config
	sets     []string             // to add to config
}

// compare returns an error that lists the Helm values to add, unless the chart preserves the old broker's behaviour.
func (o oldSettings) compare(v Values) (err error) {
	c := &comparison{old: o, values: v, listener: configs.ProtocolPlaintext, lines: kafkaconf.Properties{}}
	if c.nodes, err = c.readNodes(); err != nil {
		return err
	}
	listeners, _, err := v.Brokers.Listeners()
	if err != nil {
		return fmt.Errorf("broker.config: %w", err)
	}
	for _, l := range listeners {
		if l.Bound.Port == portOf(c.nodes.Broker.ClientServer) {
			c.listener = l.Name
		}
	}
	c.has = v.Brokers.Of(c.listener)
	verdict := brokersettings.Judge(brokersettings.Move{Settings: o.Set, Nodes: 3, Sets: []string{"limits.memory_budget=" + c.nodes.Limits.MemoryBudget.String()}})
	if minutes := cmp.Or(o.Set[synonyms.OffsetsRetention], o.Defaults[synonyms.OffsetsRetention]); minutes != "" && c.overridesOffsetsRetention() {
		verdict.Sets = append(verdict.Sets, "groups.offsets_retention="+minutes+"m")
	}
	c.compareBrokers(verdict.Lines)
	return errors.Join(c.compareNodes(verdict.Sets), c.compareSuperUsers(), c.missing())
}

// overridesOffsetsRetention reports whether the nodes ignore their brokers' offsets.retention.minutes.
func (c *comparison) overridesOffsetsRetention() bool { return c.nodes.Groups.OffsetsRetention != 0 }

func (c *comparison) readNodes(sets ...string) (configs.Config, error) {
	return configs.Read(c.values.NodesFile, append(sets, "node.id=1"), c.values.Environ)
}

func (c *comparison) compareNodes(sets []string) error {
	for _, set := range sets {
		with, err := c.readNodes(set)
		if err != nil {
			return err
		}
		key, _, _ := strings.Cut(set, "=")
		roomier := with.Raft.MaxEntryBytes < c.nodes.Raft.MaxEntryBytes // a topic may need that
		if !reflect.DeepEqual(with, c.nodes) && !roomier && !slices.Contains(c.values.Changed, key) {
			c.sets = append(c.sets, set)
		}
	}
	return nil
}

// compareBrokers compares every setting that either side sets. lifted are the broker limits that the nodes enforce instead.
func (c *comparison) compareBrokers(lifted map[string]string) {
	inEffect := kafkaconf.Properties{keyAuthorizer: "", keyEveryone: "false"}
	maps.Copy(inEffect, c.old.Defaults)
	delete(inEffect, synonyms.ReplicationFactor) // it counts only if it is set
	maps.Copy(inEffect, c.old.Set)
	maps.Copy(inEffect, lifted)
	oldTopics := synonyms.DefaultsOf(inEffect)
	newTopics := synonyms.DefaultsOf(c.has)
	for _, key := range slices.Concat(slices.Collect(maps.Keys(c.old.Set)), slices.Collect(maps.Keys(c.has))) {
		want, known := inEffect[key]
		got, given := c.has[key]
		_, isLifted := lifted[key]
		idle := key == keyEveryone && inEffect[keyAuthorizer] == ""
		if key == synonyms.OffsetsRetention {
			idle = c.overridesOffsetsRetention()
		}
		if !c.old.shares(key) || key == keySuperUsers || idle || isLifted && !given || slices.Contains(c.values.Changed, key) {
			continue
		}
		// Of synonyms such as log.retention.ms and log.retention.hours, require the one with the highest precedence.
		for name := range synonyms.DefaultsOf(map[string]string{key: ""}) {
			want, known = oldTopics[name]
			key = synonyms.BrokerSettingOf(name)
			got = newTopics[name]
		}
		if known && !same(want, got) {
			c.add(key, want)
		}
	}
}

func (c *comparison) add(key, value string) {
	name := key
	if ofSASL(key) {
		name = kafkaconf.Prefix(c.listener) + key
	}
	if !slices.Contains(c.values.Changed, name) {
		c.lines[name] = value
	}
}

// same compares two values as comma-separated lists. For a sensitive value it can only check that one is set.
func same(want, got string) bool {
	if want == hidden {
		return got != "" && !strings.Contains(got, hidden)
	}
	return slices.Equal(kafkaconf.Split(want, ","), kafkaconf.Split(got, ","))
}

// compareSuperUsers makes sure that with an authorizer each node and broker is a super user, and no client becomes one.
func (c *comparison) compareSuperUsers() error {
	if cmp.Or(c.old.Set[keyAuthorizer], c.has[keyAuthorizer]) == "" {
		return nil
	}
	own := []string{"User:" + cmp.Or(c.nodes.Broker.SASL.Username, "ANONYMOUS")}
	if own[0] != anonymous && !strings.Contains(c.has[kafkaconf.KeyProtocols], "CONTROLLER:SASL") {
		own = append(own, anonymous)
	}
	if slices.Contains(c.values.Changed, keyAuthorizer) && c.has[keyAuthorizer] == "" {
		return nil
	}
	users := kafkaconf.Split(cmp.Or(c.has[keySuperUsers], c.old.Set[keySuperUsers]), ";")
	for _, user := range own {
		if !slices.Contains(users, user) {
			users = append(users, user)
		}
	}
	if !slices.Equal(users, kafkaconf.Split(c.has[keySuperUsers], ";")) || slices.Contains(users, hidden) {
		c.add(keySuperUsers, strings.Join(users, ";"))
	}
	// If node 1 needs no login, these clients are super users already.
	if !c.old.SASL && c.old.Login && slices.Contains(users, anonymous) && !slices.Contains(c.values.Changed, keySuperUsers) {
		return fmt.Errorf("clients do not log in, and %s is a super user of the chart's brokers, so no ACL would apply to them: move "+
			"them to a listener with SASL, or name %s in takeover.changedSettings", anonymous, keySuperUsers)
	}
	return nil
}

// missing returns an error with the missing Helm values as YAML, or nil. Node settings have the form section.key.
func (c *comparison) missing() error {
	var out []string
	if len(c.lines) > 0 {
		out = append(out, "broker:", "  config:")
	}
	for _, key := range slices.Sorted(maps.Keys(c.lines)) {
		out = append(out, fmt.Sprintf("    %s: %q", key, c.lines[key]))
	}
	if len(c.sets) > 0 {
		out = append(out, "config:")
	}
	last := ""
	for _, set := range slices.Sorted(slices.Values(c.sets)) {
		section, rest, _ := strings.Cut(set, ".")
		if section != last {
			out = append(out, "  "+section+":")
			last = section
		}
		out = append(out, "    "+strings.Replace(rest, "=", ": ", 1))
	}
	if out == nil {
		return nil
	}
	advice := "add these values, or name those that are meant to change in takeover.changedSettings"
	text := strings.Join(out, "\n")
	if strings.Contains(text, hidden) {
		advice += "; the broker does not report the value of " + hidden + ", so take it from its file"
	}
	return fmt.Errorf("the cluster would not keep the old broker's settings: %s:\n---\n%s\n---", advice, text)
}
