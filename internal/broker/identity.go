package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ClusterID returns the cluster id that the broker reports in Metadata, "" if it has none.
func (a *Admin) ClusterID(ctx context.Context) (string, error) {
	meta, err := a.metadata(ctx, []kmsg.MetadataRequestTopic{})
	if err != nil {
		return "", fmt.Errorf("ask who the broker is: %w", err)
	}
	if meta.ClusterID == nil {
		return "", nil
	}
	return *meta.ClusterID, nil
}

// SettingsFrom returns the settings of a broker whose values come from one of the sources.
func (a *Admin) SettingsFrom(ctx context.Context, node int32, sources ...kmsg.ConfigSource) (map[string]string, error) {
	return a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return slices.Contains(sources, c.Source)
	})
}
