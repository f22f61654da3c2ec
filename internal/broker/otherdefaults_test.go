package broker

import (
	"testing"

	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/testkit/brokertest"
	"lockstep/internal/testkit/weakbroker"
)

func TestDefaultsOfBrokersThatAreNotKafka(t *testing.T) {
	for _, c := range []struct {
		weak             []weakbroker.Weakness
		unknown, lenient bool
	}{{nil, false, false}, {[]weakbroker.Weakness{weakbroker.Chronik}, true, true}, {[]weakbroker.Weakness{weakbroker.Redpanda}, false, true}} {
		_, addr := brokertest.New(t)
		got, err := newAdmin(t, brokertest.Weaken(t, addr, c.weak...)).TopicDefaults(brokertest.Context(t))
		lenient := got["message.timestamp.after.max.ms"] == synonyms.NoLimit && got[synonyms.BeforeKafka4] != ""
		if err != nil || (got[synonyms.RetentionUnknown] != "") != c.unknown || lenient != c.lenient || (got[synonyms.RequestBytes] == "") != c.unknown {
			t.Errorf("%v: %v, %v", c.weak, got, err)
		}
	}
	if isKafka, truthful := judgeDefaults("", map[string]bool{"log.retention.hours": true}); isKafka || truthful {
		t.Error("an unknown broker is believed")
	}
	if _, truthful := judgeDefaults("chronik-stream", map[string]bool{"process.roles": true}); !truthful {
		t.Error("a Kafka with Chronik's cluster id is not believed")
	}
}
