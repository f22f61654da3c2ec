package broker

import (
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker/synonyms"
	"lockstep/internal/groupconfig"
)

// TopicDefaults returns what the broker's settings give to topics without own settings,
// by the name of the topic's setting.
func (a *Admin) TopicDefaults(ctx context.Context) (map[string]string, error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return nil, err
	}
	config, err := a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		// Releases from before share groups were finished have a tenth of the locks, less than one poll takes.
		unusable := c.Name == synonyms.ReplicationFactor || c.Name == groupconfig.DefaultSetting(groupconfig.MaxLocks) && *c.Value == "200"
		return !unusable || c.Source != kmsg.ConfigSourceDefaultConfig
	})
	if err != nil {
		return nil, fmt.Errorf("read the broker's settings: %w", err)
	}
	return synonyms.DefaultsOf(config), nil
}
