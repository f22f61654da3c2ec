package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig/groupconfig"
)

// ShareProtocol is the protocol type of share groups.
const ShareProtocol = "share"

// AlterShareOffsets is CommitOffsets for a share group. The offsets are sorted by topic. A broker without share
// groups returns ErrUnsupported.
func (a *Admin) AlterShareOffsets(ctx context.Context, group string, offsets []TopicOffset) (missing int, err error) {
	if err := a.checkShareLog(ctx); err != nil {
		return 0, err
	}

	req := kmsg.AlterShareGroupOffsetsRequest{GroupID: group}
	for i, o := range offsets {
		if i == 0 || offsets[i-1].Topic != o.Topic {
			req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: o.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: o.Partition, StartOffset: o.Offset})
	}
	err = await(ctx, func() (done bool, err error) { // the broker may still be creating __share_group_state
		missing, err = a.alterShareOffsets(ctx, &req)
		return err == nil, err
	})
	switch {
	case HasCode(err, kerr.NonEmptyGroup):
		return 0, ErrGroupOccupied
	case HasCode(err, kerr.UnsupportedVersion):
		return 0, ErrUnsupported
	case err != nil:
		return 0, fmt.Errorf("set the offsets of share group %.100q: %w", group, err)
	}
	return missing, nil
}

// checkShareLog fails at once if the broker cannot create the topic of its share coordinator, which it would keep trying.
func (a *Admin) checkShareLog(ctx context.Context) error {
	if _, err := a.coordinatorTopic(ctx, sharesLog); !errors.Is(err, ErrNoTopic) {
		return err
	}
	factor, err := a.Setting(ctx, "share.coordinator.state.topic.replication.factor")
	if err != nil && !IsPermanent(err) {
		return err
	}
	if factor == "" || factor == "1" {
		return nil
	}
	return fmt.Errorf("a single broker stores the offsets of share groups only with share.coordinator.state.topic.replication.factor=1 and "+
		"share.coordinator.state.topic.min.isr=1, so add those lines to its file and restart it: %w", &CodeError{Code: kerr.InvalidReplicationFactor.Code})
}

func (a *Admin) alterShareOffsets(ctx context.Context, req *kmsg.AlterShareGroupOffsetsRequest) (missing int, err error) {
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return 0, err
	}
	err = codeError(resp.ErrorCode, resp.ErrorMessage)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == kerr.UnknownTopicOrPartition.Code {
				missing++
			} else if err == nil {
				err = codeError(p.ErrorCode, p.ErrorMessage)
			}
		}
	}
	return missing, err
}

// GroupConfigs returns the dynamic configs of each group that has some.
func (a *Admin) GroupConfigs(ctx context.Context) (map[string]map[string]string, error) {
	names, err := a.ConfigResources(ctx, kmsg.ConfigResourceTypeGroupConfig)
	if errors.Is(err, ErrUnsupported) {
		return a.unlistedGroupConfigs(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("list the groups with configs: %w", err)
	}
	return a.configsOfGroups(ctx, names)
}

func (a *Admin) configsOfGroups(ctx context.Context, names []string) (map[string]map[string]string, error) {
	all := make(map[string]map[string]string)
	for part := range slices.Chunk(names, topicsPerRequest) {
		resources, err := requestConfigs(ctx, a.caller, kmsg.ConfigResourceTypeGroupConfig, part, nil)
		if err != nil {
			return nil, fmt.Errorf("read the configs of groups: %w", err)
		}
		for name, resource := range resources {
			all[name], err = settingsOf(resource, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
				return c.Source == kmsg.ConfigSourceGroupConfig
			})
			if err != nil {
				return nil, fmt.Errorf("read the configs of group %s: %w", name, err)
			}
		}
	}

	maps.DeleteFunc(all, func(_ string, config map[string]string) bool { return len(config) == 0 })
	return all, nil
}

// ReplaceGroupConfig gives a group these configs and no others. It returns ErrUnsupported if the broker does
// not know one of them, or would not obey it.
func (a *Admin) ReplaceGroupConfig(ctx context.Context, group string, config map[string]string) error {
	if config[groupconfig.DeadLetterTopic] != "" {
		switch level, err := a.featureLevel(ctx, "share.version"); {
		case err != nil:
			return fmt.Errorf("ask whether the broker writes dead letters: %w", err)
		case level < 2: // an upgraded broker keeps its level, and accepts the config all the same
			return ErrUnsupported
		}
	}

	var c SettingsChange
	for name, value := range config {
		c.Settings = append(c.Settings, SettingEdit{Name: name, Value: &value})
	}
	err := replaceSettings(ctx, a.caller, kmsg.ConfigResourceTypeGroupConfig, group, c)
	// Only the error message distinguishes an unknown name from a value out of range.
	if HasCode(err, kerr.InvalidRequest) || HasCode(err, kerr.InvalidConfig) && strings.Contains(err.Error(), "Unknown group config name") {
		return ErrUnsupported
	} else if err != nil {
		return fmt.Errorf("set the configs of group %q: %w", group, err)
	}
	return nil
}

// MetadataVersion returns the broker's level of the feature metadata.version, 0 if it reports none.
func (a *Admin) MetadataVersion(ctx context.Context) (int16, error) {
	return a.featureLevel(ctx, "metadata.version")
}

func (a *Admin) featureLevel(ctx context.Context, name string) (int16, error) {
	resp, err := a.Offered(ctx)
	if err != nil {
		return 0, err
	}
	for _, f := range resp.FinalizedFeatures {
		if f.Name == name {
			return f.MaxVersionLevel, nil
		}
	}
	return 0, nil
}
