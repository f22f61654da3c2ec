package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/coalesce"
)

// CheckSettings takes back what earlier releases set, and checks the settings that only the broker's configuration file can
// set. Each warning names a problem and the next step. err is set only if the broker does not respond.
func (a *Admin) CheckSettings(ctx context.Context) (warnings []string, err error) {
	meta, err := a.identity(ctx)
	if err != nil {
		return nil, err
	}
	if n := len(meta.Brokers); n > 1 {
		warnings = append(warnings, fmt.Sprintf("the broker belongs to a cluster of %d nodes; put each lockstep node in front of a broker of its own", n))
	}
	if err := a.RestoreProducerExpiry(ctx); err != nil {
		warnings = append(warnings, err.Error())
	}
	node := meta.ControllerID
	if len(meta.Brokers) > 0 {
		node = meta.Brokers[0].NodeID
	}
	config, err := a.Settings(ctx, node)
	if err != nil {
		return append(warnings, fmt.Sprintf("cannot read the broker's settings: %v; check auto.create.topics.enable=false in its configuration file", err)), nil
	}
	a.permissive.Store(new(permissiveFor(config)))
	if config["auto.create.topics.enable"] == "true" {
		warnings = append(warnings, "auto.create.topics.enable is true and cannot be changed while the broker runs; set it to false in the broker's configuration file and restart it")
	}
	if name := config["authorizer.class.name"]; name != "" {
		warnings = append(warnings, fmt.Sprintf("the broker has an authorizer (%s), which lockstep asks about each client on the client's own connection: set broker.client_server to a listener where clients authenticate as themselves, and allow only lockstep to use its own listener", name))
	}
	if config["delete.topic.enable"] == "false" {
		warnings = append(warnings, "delete.topic.enable is false, so topics cannot be deleted, and no replica can be rebuilt; to protect topics from clients, set topics.delete_topic_enable to false, and then set this one to true in the broker's configuration file and restart it")
	}
	return warnings, nil
}

// Authorizer returns the name of the broker's authorizer, "" if it has none.
func (a *Admin) Authorizer(ctx context.Context) (string, error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return "", err
	}
	config, err := a.Settings(ctx, node)
	if err != nil {
		return "", fmt.Errorf("read the broker's settings: %w", err)
	}
	return config["authorizer.class.name"], nil
}

// Settings returns the settings of a broker, by its node id.
func (a *Admin) Settings(ctx context.Context, node int32) (map[string]string, error) {
	return a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), anySetting)
}

// SettingsFrom returns the settings of a broker whose values come from one of the sources.
func (a *Admin) SettingsFrom(ctx context.Context, node int32, sources ...kmsg.ConfigSource) (map[string]string, error) {
	return a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return slices.Contains(sources, c.Source)
	})
}

// TopicConfig returns the settings in effect for the topic.
func (a *Admin) TopicConfig(ctx context.Context, name string) (map[string]string, error) {
	config, err := a.readSettings(ctx, kmsg.ConfigResourceTypeTopic, name, anySetting)
	if err != nil {
		return nil, fmt.Errorf("read settings of topic %s: %w", name, err)
	}
	return config, nil
}

// ConfigureTopic gives an existing topic the settings with which CreateTopic would create
// it. Every other setting that PassedOn allows returns to the broker's default. If the
// broker does not know a setting, ConfigureTopic logs it and leaves it out.
func (a *Admin) ConfigureTopic(ctx context.Context, name string, clientConfig map[string]string) error {
	var config map[string]*string
	settings, err := a.withSettings(ctx, clientConfig, func(settings []setting) error {
		config = make(map[string]*string)
		for n := range passedOn {
			config[n] = nil
		}
		for _, s := range settings {
			config[s.name] = new(s.values[0])
		}
		return a.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, name, config)
	})
	if refusedConfig(err) {
		err = a.configureOneByOne(ctx, name, config, settings)
	}
	if err != nil {
		return fmt.Errorf("configure topic %s: %w", name, err)
	}
	return nil
}

func (a *Admin) configureOneByOne(ctx context.Context, name string, config map[string]*string, settings []setting) error {
	values := make(map[string][]string, len(settings))
	for _, s := range settings {
		values[s.name] = s.values
	}
	// Set these three atomically: a mix of old and new values could delete records that both configs keep.
	together := map[string]*string{kafkaconfig.CleanupPolicy: config[kafkaconfig.CleanupPolicy], kafkaconfig.RetentionMs: config[kafkaconfig.RetentionMs], kafkaconfig.RetentionBytes: config[kafkaconfig.RetentionBytes]}
	if err := a.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, name, together); err != nil && !refusedConfig(err) {
		return err
	}
	for n, first := range config {
		tries := []*string{first}
		for _, v := range values[n][min(1, len(values[n])):] {
			tries = append(tries, new(v))
		}
		var err error
		for _, v := range tries {
			err = a.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, name, map[string]*string{n: v})
			if !refusedConfig(err) {
				break
			}
		}
		switch {
		case refusedConfig(err) && first != nil:
			a.cfg.Logger.Warn("broker refused a topic setting", "topic", name, "setting", n, "error", err)
		case err != nil && !refusedConfig(err):
			return err
		}
	}
	return nil
}

// EnsureTopicConfig calls ConfigureTopic if the topic's settings differ, and reports
// whether it did.
func (a *Admin) EnsureTopicConfig(ctx context.Context, name string, clientConfig map[string]string) (changed bool, err error) {
	own, err := a.OwnTopicConfig(ctx, name)
	if err != nil {
		return false, err
	}
	if sameSettings(own, a.topicSettings(clientConfig)) {
		return false, nil
	}
	if len(own) == 0 && a.keepsNoSettings(ctx) {
		return false, nil
	}
	return true, a.ConfigureTopic(ctx, name, clientConfig)
}

// keepsNoSettings reports whether the broker shows none of the settings that ScratchTopic was created with. Such a broker would
// be sent the settings again on every reconnect, and a failure of that useless request would stop the partition. It only reads,
// unlike Limitations: Chronik (a Kafka-compatible broker) may accept records while every change of a topic hangs.
func (a *Admin) keepsNoSettings(ctx context.Context) bool {
	own, err := a.OwnTopicConfig(ctx, ScratchTopic)
	return err == nil && len(own) == 0
}

// sameSettings reports whether own has these settings, and no other setting of passedOn.
func sameSettings(own map[string]string, settings []setting) bool {
	wanted := make(map[string]bool)
	for _, s := range settings {
		wanted[s.name] = true
		if !slices.Contains(s.values, own[s.name]) {
			return false
		}
	}
	for name := range passedOn {
		if _, has := own[name]; has && !wanted[name] {
			return false
		}
	}
	return true
}

// OwnTopicConfig returns the settings that were set on the topic itself.
func (a *Admin) OwnTopicConfig(ctx context.Context, name string) (map[string]string, error) {
	own, err := a.readSettings(ctx, kmsg.ConfigResourceTypeTopic, name, setOnTopic)
	if err != nil {
		return nil, fmt.Errorf("read settings of topic %s: %w", name, err)
	}
	return own, nil
}

// AlterConfig sets the given settings of a resource. A nil value returns a setting to its
// default (IncrementalAlterConfigs, KIP-339). Other settings do not change.
func (a *Admin) AlterConfig(ctx context.Context, kind kmsg.ConfigResourceType, name string, config map[string]*string) error {
	if kind == kmsg.ConfigResourceTypeTopic {
		// The request may be built after this call has returned.
		return a.change(ctx, topicChange{kind: changeConfigure, name: name, config: maps.Clone(config)})
	}
	return a.alter(ctx, kind, name, SettingsChange{Settings: settingEdits(config)})
}

// settingFilter selects settings of a resource.
type settingFilter func(kmsg.DescribeConfigsResponseResourceConfig) bool

func anySetting(kmsg.DescribeConfigsResponseResourceConfig) bool { return true }

func setOnTopic(c kmsg.DescribeConfigsResponseResourceConfig) bool {
	return c.Source == kmsg.ConfigSourceDynamicTopicConfig
}

// readSettings returns the selected settings of one resource.
func (a *Admin) readSettings(ctx context.Context, kind kmsg.ConfigResourceType, name string, keep settingFilter) (map[string]string, error) {
	var described describedConfigs
	var err error
	if kind == kmsg.ConfigResourceTypeTopic {
		described, err = a.topicReads.configs.ask(ctx, name, coalesce.Traits{Weight: 1})
	} else {
		described, err = requestConfigs(ctx, a.caller, kind, []string{name}, nil)
	}
	if err != nil {
		return nil, err
	}

	resource, listed := described[name]
	if !listed {
		return nil, fmt.Errorf("%w: DescribeConfigs without the resource", ErrMalformed)
	}
	return settingsOf(resource, keep)
}

// settingsOf returns the selected settings that have a value, or the resource's error.
func settingsOf(r kmsg.DescribeConfigsResponseResource, keep settingFilter) (map[string]string, error) {
	if err := codeError(r.ErrorCode, r.ErrorMessage); err != nil {
		return nil, err
	}
	values := make(map[string]string)
	for _, c := range r.Configs {
		if c.Value != nil && keep(c) {
			values[c.Name] = *c.Value
		}
		if values[c.Name] == "18446744073709551615" { // Redpanda writes -1 without a sign, and Kafka refuses that
			values[c.Name] = "-1"
		}
	}
	return values, nil
}

// TopicSettings returns the named settings in effect for topics. It leaves out topics that
// do not exist.
func (a *Admin) TopicSettings(ctx context.Context, topics, settings []string) (map[string]map[string]string, error) {
	return a.readTopicSettings(ctx, topics, settings, anySetting)
}

// OwnTopicConfigs is OwnTopicConfig for many topics. It leaves out topics that do not exist.
func (a *Admin) OwnTopicConfigs(ctx context.Context, topics []string) (map[string]map[string]string, error) {
	return a.readTopicSettings(ctx, topics, nil, setOnTopic)
}

func (a *Admin) readTopicSettings(ctx context.Context, topics, settings []string, keep settingFilter) (map[string]map[string]string, error) {
	out := make(map[string]map[string]string, len(topics))
	for part := range slices.Chunk(topics, topicsPerRequest) {
		resources, err := requestConfigs(ctx, a.logs.caller, kmsg.ConfigResourceTypeTopic, part, settings)
		if err != nil {
			return nil, fmt.Errorf("read topics' settings: %w", err)
		}
		for _, r := range resources {
			if r.ErrorCode == kerr.UnknownTopicOrPartition.Code {
				continue
			}
			if out[r.ResourceName], err = settingsOf(r, keep); err != nil {
				return nil, fmt.Errorf("read topics' settings: topic %s: %w", r.ResourceName, err)
			}
		}
	}
	return out, nil
}

// describedConfigs is a response to DescribeConfigs, by resource name.
type describedConfigs map[string]kmsg.DescribeConfigsResponseResource

func requestTopicConfigs(ctx context.Context, to kmsg.Requestor, topics []string) (describedConfigs, error) {
	return requestConfigs(ctx, to, kmsg.ConfigResourceTypeTopic, topics, nil)
}

// requestConfigs describes the named resources. If settings is nil, it asks for all settings.
func requestConfigs(ctx context.Context, to kmsg.Requestor, kind kmsg.ConfigResourceType, names, settings []string) (describedConfigs, error) {
	names = distinct(names)
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name, ConfigNames: settings})
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	described := make(describedConfigs, len(names))
	for _, r := range resp.Resources {
		if _, asked := slices.BinarySearch(names, r.ResourceName); asked && r.ResourceType == kind {
			described[r.ResourceName] = r
		}
	}
	return described, nil
}
