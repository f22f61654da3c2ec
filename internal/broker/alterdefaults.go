package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// SettingsChange changes the dynamic defaults of a broker's settings: Kafka's broker
// resource without a name.
type SettingsChange struct {
	// Replace resets every setting that Settings does not name (AlterConfigs). Then
	// every operation is a set.
	Replace      bool          `json:"replace,omitempty"`
	ValidateOnly bool          `json:"validate_only,omitempty"`
	Settings     []SettingEdit `json:"settings"`
}

// SettingEdit is one operation of IncrementalAlterConfigs.
type SettingEdit struct {
	Name  string                        `json:"name"`
	Op    kmsg.IncrementalAlterConfigOp `json:"op"`
	Value *string                       `json:"value"`
}

// AlterDefaults changes the dynamic defaults of the broker's settings. If the broker
// refuses, the error is a *CodeError.
func (a *Admin) AlterDefaults(ctx context.Context, c SettingsChange) error {
	return a.alter(ctx, kmsg.ConfigResourceTypeBroker, "", c)
}

// DynamicDefaults returns what AlterDefaults has set, without secrets.
func (a *Admin) DynamicDefaults(ctx context.Context) (map[string]string, error) {
	return a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, "", func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig && !c.IsSensitive
	})
}

func (a *Admin) alter(ctx context.Context, kind kmsg.ConfigResourceType, name string, c SettingsChange) error {
	if c.Replace {
		return replaceSettings(ctx, once{a.caller}, kind, name, c)
	}
	r := alteredResource(kind, name, c.Settings)
	req := kmsg.IncrementalAlterConfigsRequest{ValidateOnly: c.ValidateOnly, Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	resp, err := req.RequestWith(ctx, once{a.caller})
	if err != nil {
		return err
	}
	if len(resp.Resources) == 0 {
		return fmt.Errorf("%w: IncrementalAlterConfigs without the resource", ErrMalformed)
	}
	return codeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

// settingEdits sets each setting that has a value, and returns the others to their defaults.
func settingEdits(config map[string]*string) (edits []SettingEdit) {
	for name, value := range config {
		op := kmsg.IncrementalAlterConfigOpSet
		if value == nil {
			op = kmsg.IncrementalAlterConfigOpDelete
		}
		edits = append(edits, SettingEdit{Name: name, Op: op, Value: value})
	}
	return edits
}

func alteredResource(kind kmsg.ConfigResourceType, name string, edits []SettingEdit) kmsg.IncrementalAlterConfigsRequestResource {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, s := range edits {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: s.Name, Op: s.Op, Value: s.Value})
	}
	return r
}

func replaceSettings(ctx context.Context, to kmsg.Requestor, kind kmsg.ConfigResourceType, name string, c SettingsChange) error {
	r := kmsg.AlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, s := range c.Settings {
		r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: s.Name, Value: s.Value})
	}
	req := kmsg.AlterConfigsRequest{ValidateOnly: c.ValidateOnly, Resources: []kmsg.AlterConfigsRequestResource{r}}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	if len(resp.Resources) != 1 {
		return fmt.Errorf("%w: AlterConfigs without the resource", ErrMalformed)
	}
	return codeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}
