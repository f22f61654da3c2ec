// Package ignored finds what a broker is told to do and a cluster will not do. It goes by what the nodes know, so it also finds
// the configs of releases to come. lockstep doctor and lockstep adopt report it.
//
// No note has a config's value, which may be a secret.
package ignored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/words"
	"lockstep/proxy/topicsettings"
)

// Broker is the part of broker.Admin that Find reads.
type Broker interface {
	IsNewerThanTested(ctx context.Context) (bool, error)
	Nodes(ctx context.Context) (map[int32]string, error)
	SettingsFrom(ctx context.Context, node int32, sources ...kmsg.ConfigSource) (map[string]string, error)
	HiddenSettings(ctx context.Context, node int32) ([]string, error)
	GroupConfigs(ctx context.Context) (map[string]map[string]string, error)
	ConfigResources(ctx context.Context, kind kmsg.ConfigResourceType) ([]string, error)
	QuotaKeys(ctx context.Context) (map[string]bool, error)
	OwnTopicConfigs(ctx context.Context, topics []string) (map[string]map[string]string, error)
}

// Note is one thing that the cluster will not do, and the advice.
type Note struct{ What, Next string }

const toEnd = " This warning ends when the broker itself no longer has it."

// asTheNodesDo has, for configs that the nodes do not know, the value that asks for what they do anyway.
var asTheNodesDo = map[string]string{
	kafkaconfig.MaxDecompressedBytes:     kafkaconfig.NoDecompressedLimit,
	"streams.assignor.name":              "sticky",
	"streams.rack.aware.assignment.tags": "",
}

// Find looks at a broker's release and settings, all its groups, and these topics. Beside an error it returns the notes on what
// it could read.
func Find(ctx context.Context, b Broker, topics []string) ([]Note, error) {
	release, releaseErr := ofRelease(ctx, b)
	settings, settingsErr := ofBroker(ctx, b)
	clients, clientsErr := ofClients(ctx, b)
	groups, groupsErr := b.GroupConfigs(ctx)
	own, topicsErr := b.OwnTopicConfigs(ctx, topics)

	notes := slices.Concat(release, settings, clients, byConfig("group", groups, ofGroup), byConfig("topic", own, ofTopic))
	return notes, cmp.Or(releaseErr, settingsErr, clientsErr, groupsErr, topicsErr)
}

// Lines is Find for the adoption of one topic, which no error here may stop.
func Lines(ctx context.Context, b Broker, topic string) (lines []string) {
	notes, err := Find(ctx, b, []string{topic})
	for _, n := range notes {
		lines = append(lines, n.What+". "+n.Next)
	}
	if err != nil {
		lines = append(lines, fmt.Sprintf("not all configs were checked: %v. Run lockstep doctor on that node.", err))
	}
	return lines
}

func ofRelease(ctx context.Context, b Broker) ([]Note, error) {
	newer, err := b.IsNewerThanTested(ctx)
	if !newer {
		return nil, err
	}
	return []Note{{
		What: "the broker is newer than Kafka " + broker.NewestTested + ", the newest release that was tested, and the nodes offer none of its new features",
		Next: "Upgrade Lockstep, or try the applications on a test cluster first.",
	}}, nil
}

func ofBroker(ctx context.Context, b Broker) (notes []Note, err error) {
	set, err := SettingsInUse(ctx, b)
	if err != nil {
		return nil, fmt.Errorf("read the broker's settings: %w", err)
	}

	var listeners []string
	for listener := range strings.SplitSeq(set["listeners"], ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(listener), ":")
		listeners = append(listeners, name)
	}

	for _, key := range slices.Sorted(maps.Keys(set)) {
		if advice := brokersettings.Ignored(key, set[key], listeners); advice != "" {
			notes = append(notes, Note{fmt.Sprintf("the cluster does not obey the broker's setting %q", key), advice + toEnd})
		}
	}
	return notes, nil
}

// SettingsInUse returns the settings of a broker's file and its dynamic configs.
func SettingsInUse(ctx context.Context, b Broker) (map[string]string, error) {
	nodes, err := b.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	if len(nodes) != 1 {
		return nil, errors.New("the broker does not list itself alone")
	}

	node := slices.Collect(maps.Keys(nodes))[0]
	set, err := b.SettingsFrom(ctx, node, kmsg.ConfigSourceStaticBrokerConfig, kmsg.ConfigSourceDynamicBrokerConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	if err != nil {
		return nil, err
	}

	// A broker hides its secrets, and the lines that it does not read itself. Such a line may be a part of a password.
	hidden, err := b.HiddenSettings(ctx, node)
	for _, key := range hidden {
		if strings.HasSuffix(key, ".key") && brokersettings.TreatmentOf(key, nil) != brokersettings.Unknown {
			set[key] = "hidden"
		}
	}
	return set, err
}

// ofClients looks at subscriptions to client metrics, and at quotas.
func ofClients(ctx context.Context, b Broker) (notes []Note, err error) {
	subscriptions, err := b.ConfigResources(ctx, kmsg.ConfigResourceTypeClientMetrics)
	if err != nil && !errors.Is(err, broker.ErrUnsupported) {
		return nil, fmt.Errorf("list the subscriptions to client metrics: %w", err)
	}
	for _, name := range subscriptions {
		notes = append(notes, Note{fmt.Sprintf("the cluster does not obey the subscription to client metrics %.255q", name), "Read the metrics at the clients." + toEnd})
	}

	keys, err := unenforcedQuotas(ctx, b)
	for _, key := range keys {
		notes = append(notes, Note{fmt.Sprintf("the cluster does not obey the quota %q", key), insteadOfQuota + toEnd})
	}
	return notes, err
}

const insteadOfQuota = "Limit those clients with a firewall or ACLs."

func unenforcedQuotas(ctx context.Context, b Broker) ([]string, error) {
	keys, err := b.QuotaKeys(ctx)
	if err != nil && !errors.Is(err, broker.ErrUnsupported) {
		return nil, err
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(keys)), func(key string) bool {
		return slices.Contains([]string{"producer_byte_rate", "consumer_byte_rate", "request_percentage"}, key)
	}), nil
}

// LostQuotas returns the kinds of quota that a broker has and that a cluster does not enforce.
func LostQuotas(ctx context.Context, b Broker) (brokersettings.Losses, error) {
	keys, err := unenforcedQuotas(ctx, b)
	lost := brokersettings.Losses{}
	for _, key := range keys {
		lost[key] = "The nodes do not enforce this quota. " + insteadOfQuota
	}
	return lost, err
}

func ofGroup(config map[string]string) (names []string) {
	for name, value := range config {
		// The bounds of numbers are the brokers' own.
		_, err := groupconfig.Config{}.Read(name, value)
		if err != nil && groupconfig.Type(name) != kmsg.ConfigTypeInt {
			names = append(names, name)
		}
	}
	return names
}

func ofTopic(config map[string]string) []string {
	if broker.HasPermissive(config) { // a node has set these, and no user
		return nil
	}

	synonyms.SplitTimestampDifference(config, "")
	kept, names := topicsettings.Adoptable(config)
	for name, value := range kept {
		if broker.Overridden(name, value) {
			names = append(names, name)
		}
	}
	return names
}

// maxNamed is how many groups or topics a note names.
const maxNamed = 20

// byConfig returns a note for each ignored config, with the groups or topics that have it.
func byConfig(kind string, configs map[string]map[string]string, ignoredOf func(map[string]string) []string) (notes []Note) {
	owners := make(map[string][]string)
	for _, owner := range slices.Sorted(maps.Keys(configs)) {
		for _, name := range ignoredOf(configs[owner]) {
			if usual, has := asTheNodesDo[name]; has && configs[owner][name] == usual {
				continue
			}
			owners[name] = append(owners[name], fmt.Sprintf("%.255q", owner))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(owners)) {
		all := owners[name]
		named := words.List(all, maxNamed)

		notes = append(notes, Note{
			What: fmt.Sprintf("the cluster does not obey the %s config %q of %s", kind, name, named),
			Next: "Check whether clients rely on it: see docs/reference/brokers.md#new-releases-of-kafka." + toEnd,
		})
	}
	return notes
}
