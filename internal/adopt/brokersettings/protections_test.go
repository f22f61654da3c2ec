package brokersettings

import (
	_ "embed"
	"strings"
	"testing"
)

// newestKafka is what e2e/testdata/BrokerSettings.java prints. TestSettingsTableIsKafkas in e2e asks the brokers themselves.
//
//go:embed testdata/kafka-4.4.0.txt
var newestKafka string

func TestEverySettingOfTheNewestKafkaIsDecided(t *testing.T) {
	for name := range strings.FieldsSeq(newestKafka) {
		if _, decided := table[name]; !decided {
			t.Errorf("%s is in none of kept, changed and protections", name)
		}
	}
}

func TestWhichValuesMustBeGivenUp(t *testing.T) {
	for line, want := range map[string]bool{
		"max.connections.per.ip=0":                             true,
		"max.connections.per.ip=2147483647":                    false,
		"listener.name.outside.max.connections=5":              true,
		"listener.name.outside.max.connection.creation.rate=5": true,
		"listener.name.closed.max.connections=5":               false,
		"create.topic.policy.class.name=a.B":                   true,
		"create.topic.policy.class.name=":                      false,
		"min.insync.replicas=2":                                true,
		"min.insync.replicas=1":                                false,
		"producer.id.expiration.ms=86400001":                   true,
		"producer.id.expiration.ms=60000":                      false,
		"ssl.enabled.protocols=TLSv1.3":                        true,
		"ssl.enabled.protocols=TLSv1.2,TLSv1.1":                false,
		"listener.name.outside.ssl.cipher.suites=X":            true,
		"delete.topic.enable=false":                            false,
		"broker.rack=east":                                     false,
		"confluent.support.metrics.enable=false":               false,
	} {
		key, value, _ := strings.Cut(line, "=")
		lost := LostProtections(map[string]string{key: value}, []string{"OUTSIDE"})

		err := lost.Check([]string{"another.setting"})
		if (err != nil) != want || want && !strings.HasSuffix(err.Error(), " --give-up "+key) {
			t.Errorf("%s: %v", line, err)
		}
		if err := lost.Check([]string{key}); err != nil {
			t.Errorf("%s is given up: %v", line, err)
		}
	}
}
