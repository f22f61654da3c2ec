package ignored

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type configs = map[string]map[string]string

type fakeBroker struct {
	newer          bool
	settings       map[string]string
	hidden         []string
	groups, topics configs
	subscriptions  []string
	quotas         map[string]bool
	groupsErr      error
}

func (b fakeBroker) IsNewerThanTested(context.Context) (bool, error)            { return b.newer, nil }
func (b fakeBroker) GroupConfigs(context.Context) (configs, error)              { return b.groups, b.groupsErr }
func (b fakeBroker) HiddenSettings(context.Context, int32) ([]string, error)    { return b.hidden, nil }
func (b fakeBroker) OwnTopicConfigs(context.Context, []string) (configs, error) { return b.topics, nil }
func (fakeBroker) Nodes(context.Context) (map[int32]string, error) {
	return map[int32]string{7: ""}, nil
}

func (b fakeBroker) QuotaKeys(context.Context) (map[string]bool, error) { return b.quotas, nil }

func (b fakeBroker) ConfigResources(context.Context, kmsg.ConfigResourceType) ([]string, error) {
	return b.subscriptions, nil
}

func (b fakeBroker) SettingsFrom(context.Context, int32, ...kmsg.ConfigSource) (map[string]string, error) {
	set := map[string]string{"node.id": "7", "listeners": "A://:1, OUT://:2", "transaction.partition.verification.enable": "false"}
	maps.Copy(set, b.settings)
	return set, nil
}

func TestEachIgnoredConfigIsNamed(t *testing.T) {
	many := make(configs)
	for i := range maxNamed + 3 {
		many[fmt.Sprint(i)] = map[string]string{"of.tomorrow": "1"}
	}

	for want, b := range map[string]fakeBroker{
		"newer than Kafka":                     {newer: true},
		`setting "of.tomorrow"`:                {settings: map[string]string{"of.tomorrow": "hunter2"}},
		"no single record":                     {settings: map[string]string{"max.decompressed.message.bytes": "9"}},
		"TLS ends":                             {settings: map[string]string{"listener.name.out.ssl.cipher.suites": "hunter2"}},
		"no delegation tokens":                 {hidden: []string{"delegation.token.secret.key", "hunter2.key"}},
		`group config "of.tomorrow" of "a\n"`:  {groups: configs{"a\n": {"of.tomorrow": "hunter2"}}},
		`"share.isolation.level" of "g"`:       {groups: configs{"g": {"share.isolation.level": "of tomorrow"}}},
		`topic config "of.tomorrow" of "t"`:    {topics: configs{"t": {"of.tomorrow": "hunter2"}}},
		`"segment.jitter.ms" of "t"`:           {topics: configs{"t": {"segment.jitter.ms": "5"}}},
		`metrics "all"`:                        {subscriptions: []string{"all"}},
		"connection_creation_rate":             {quotas: map[string]bool{"connection_creation_rate": true, "producer_byte_rate": true}},
		"and 3 more":                           {groups: many},
		"not all configs were checked: denied": {groupsErr: errors.New("denied")},
	} {
		lines := Lines(t.Context(), b, "t")
		if len(lines) != 1 || !strings.Contains(lines[0], want) || strings.Contains(lines[0], "hunter2") {
			t.Errorf("want %s: %q", want, lines)
		}
	}
}

func TestObeyedConfigsAreNotNamed(t *testing.T) {
	b := fakeBroker{
		settings: map[string]string{"log.retention.hours": "1", "offset.metadata.max.bytes": "4096", "num.io.threads": "2"},
		hidden:   []string{"super.users", "ssl.keystore.key"},
		groups:   configs{"g": {"share.auto.offset.reset": "earliest", "streams.session.timeout.ms": "6000", "streams.assignor.name": "sticky"}},
		topics:   configs{"t": {"retention.ms": "5", "segment.bytes": "52428800", "message.timestamp.difference.max.ms": "9"}},
	}
	if lines := Lines(t.Context(), b, "t"); lines != nil {
		t.Error(lines)
	}
}
