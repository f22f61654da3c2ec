package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker/synonyms"
	"lockstep/internal/groupconfig"
)

// TopicDefaults returns what the broker's settings give to topics without own settings,
// by the name of the topic's setting, and where its limits of timestamps come from.
func (a *Admin) TopicDefaults(ctx context.Context) (map[string]string, error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return nil, err
	}
	var unset []string
	config, err := a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		if name := strings.TrimPrefix(c.Name, "log."); c.Source == kmsg.ConfigSourceDefaultConfig && slices.Contains(synonyms.TimestampLimits, name) {
			unset = append(unset, name)
		}
		// Releases from before share groups were finished have a tenth of the locks, less than one poll takes.
		unusable := c.Name == synonyms.ReplicationFactor || c.Name == groupconfig.DefaultSetting(groupconfig.MaxLocks) && *c.Value == "200"
		return !unusable || c.Source != kmsg.ConfigSourceDefaultConfig
	})
	if err != nil {
		return nil, fmt.Errorf("read the broker's settings: %w", err)
	}
	earlier := synonyms.SplitTimestampDifference(config, "log.")
	defaults := synonyms.DefaultsOf(config)
	if slices.Sort(unset); earlier {
		defaults[synonyms.BeforeKafka4] = "true"
	} else if len(unset) > 0 {
		defaults[synonyms.Unset] = strings.Join(unset, ",")
	}
	return defaults, nil
}
