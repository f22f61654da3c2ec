package topicsettings

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
)

// Declared returns the value that clients see as a topic's own. An inherited cleanup.policy is one only if the default has
// changed since.
func (e *Effective) Declared(t *proxy.Topic, name string) (value string, set bool) {
	value, set = t.Config[name]
	if !set || name == kafkaconfig.InheritedPolicy {
		return "", false
	}

	if name == kafkaconfig.CleanupPolicy && inheritsPolicy(t.Config) && value == e.Default(name) {
		return "", false
	}

	if read, problem := Read(name, value); problem == "" { // older entries hold it as the client typed it
		return read, true
	}
	return value, true
}

// Undeclared returns the configs that no client sees as the topic's own. They stay when AlterConfigs replaces the others.
func (e *Effective) Undeclared(config map[string]string) map[string]string {
	out := make(map[string]string)
	if policy := config[kafkaconfig.CleanupPolicy]; inheritsPolicy(config) && policy == e.Default(kafkaconfig.CleanupPolicy) {
		out[kafkaconfig.CleanupPolicy] = policy
		out[kafkaconfig.InheritedPolicy] = policy
	}
	return out
}

// Reserved refuses a key of a topic's configs that only nodes may set.
func Reserved(name string) *proxy.KafkaError {
	if name == kafkaconfig.InheritedPolicy {
		return proxy.Errorf(kerr.InvalidConfig, "unknown topic setting %q", name)
	}
	return nil
}

func inheritsPolicy(config map[string]string) bool {
	policy, inherited := config[kafkaconfig.InheritedPolicy]
	return inherited && policy == config[kafkaconfig.CleanupPolicy]
}
