package setup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/adopt/ignored"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/ops/kafkaconf"
)

// ask queries the running broker, and adds the results to b.
func (b *Broker) ask(ctx context.Context, admin *broker.Admin, addr, protocol string) error {
	if old, is := errors.AsType[*broker.OldKafkaError](admin.CheckRelease(ctx)); is {
		return fmt.Errorf("%w: %s", old, old.Next())
	}
	nodes, err := admin.Nodes(ctx)
	if err == nil {
		b.ClusterID, err = admin.ClusterID(ctx)
	}
	switch {
	case err != nil:
		// The error is not wrapped, or the CLI would add advice that applies to nodes, not to brokers.
		cause := strings.NewReplacer("broker.ssl and broker.security_protocol", "--command-config", "broker.sasl", "--command-config").Replace(err.Error())
		return fmt.Errorf("no Kafka broker responds to %s at %s: %s; start it, or pass --broker and --command-config; --new is for a "+
			"cluster without an existing broker", protocol, addr, cause)
	case len(nodes) == 0:
		return fmt.Errorf("the broker at %s is still starting: try again", addr)
	case len(nodes) > 1:
		return fmt.Errorf("the broker at %s belongs to a cluster of %d: Lockstep works only with single-node brokers", addr, len(nodes))
	}
	id := slices.Collect(maps.Keys(nodes))[0]
	if err := b.askKind(ctx, admin, id, addr, nodes[id], protocol); err != nil || b.Kind != "" {
		return err
	}
	if err := b.askSettings(ctx, admin, id); err != nil {
		return err
	}
	if b.Settings[kafkaconf.KeyListeners]+b.Settings["port"]+b.Settings["host.name"] == "" { // Kafka's default
		_, port, _ := net.SplitHostPort(addr) // it was dialled
		b.Settings[kafkaconf.KeyListeners] = protocol + "://:" + port
		b.Settings[kafkaconf.KeyAdvertised] = protocol + "://" + nodes[id]
	} else if b.Container == nil { // a container's own name means nothing outside it
		setOwnHostName(b.Settings, nodes[id])
	}
	if b.lostQuotas, err = ignored.LostQuotas(ctx, admin); err != nil {
		return fmt.Errorf("%s; pass --command-config of a user with DESCRIBE_CONFIGS on the cluster, or --offline", err.Error())
	}
	b.askTopics(ctx, admin)
	users, err := admin.Users(ctx) // only for advice, and many brokers have none
	if errors.Is(err, broker.ErrUnsupported) && broker.OffersSCRAM(b.Settings) {
		b.notes = append(b.notes, "No request lists or sets this broker's SCRAM users, as before Kafka 2.7. Create each on every new broker itself, "+
			"before its node starts: see docs/operating/before-migrating.md#older-kafka-releases.")
	}
	for _, u := range users {
		b.Users = append(b.Users, strconv.Quote(u.Name))
	}
	slices.Sort(b.Users)
	b.Users = slices.Compact(b.Users)
	return nil
}

// askTopics stores the largest max.message.bytes of any topic in b.Dynamic, or adds a note if it cannot be read.
func (b *Broker) askTopics(ctx context.Context, admin *broker.Admin) {
	names, err := admin.UserTopicNames(ctx)
	var settings map[string]map[string]string
	if err == nil {
		settings, err = admin.TopicSettings(ctx, names, []string{kafkaconfig.MaxMessageBytes})
	}
	if err != nil {
		b.notes = append(b.notes, fmt.Sprintf("The topics' %s is not known (%v). lockstep doctor names those that need a larger raft.max_entry_bytes.", kafkaconfig.MaxMessageBytes, err))
	}
	most := int64(0)
	for _, own := range settings {
		if n, err := strconv.ParseInt(own[kafkaconfig.MaxMessageBytes], 10, 64); err == nil && n > most {
			most = n
			b.Dynamic[kafkaconfig.MaxMessageBytes] = own[kafkaconfig.MaxMessageBytes]
		}
	}
}

// askSettings overlays the running broker's settings on those of the file. It fails if the listeners come from another source,
// because editing the file would then have no effect.
func (b *Broker) askSettings(ctx context.Context, admin *broker.Admin, id int32) error {
	static, err := admin.SettingsFrom(ctx, id, kmsg.ConfigSourceStaticBrokerConfig)
	var dynamic, builtIn map[string]string
	if err == nil {
		builtIn, err = admin.SettingsFrom(ctx, id, kmsg.ConfigSourceDefaultConfig)
	}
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
	// Treat the old default as explicitly set, because Kafka 4's default differs.
	if key := "log." + kafkaconfig.TimestampDifferenceMaxMs; builtIn[key] != "" && b.Settings[key] == "" {
		b.Settings[key] = builtIn[key]
	}
	maps.Copy(b.Settings, static)
	maps.Copy(b.Settings, dynamic)
	b.Dynamic = dynamic
	for key, ref := range b.References {
		if _, overridden := dynamic[key]; overridden {
			delete(b.References, key)
		} else if _, reported := static[key]; reported {
			ref.Err = nil // the broker has resolved it
			b.References[key] = ref
		}
	}
	running, _, err := b.Settings.Listeners()
	if err != nil {
		return fmt.Errorf("the broker's settings: %w", err)
	}
	// Containers are exempt: their image may add settings, and the generated settings override those anyway.
	if b.HasFile && b.Container == nil && !slices.EqualFunc(inFile, running, func(a, b kafkaconf.Listener) bool { return a.Name == b.Name && a.Bound == b.Bound }) {
		return fmt.Errorf("the broker runs with the listeners %q, and --broker-config has others: name the file that it was started with, and set them there instead of by --override", b.Settings[kafkaconf.KeyListeners])
	}
	return nil
}
