package adopt

import (
	"encoding/hex"
	"maps"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/replica/foreigntopics"
)

func TestTopicContinuesThatOfAnEarlierCluster(t *testing.T) {
	brokerID, knownID := [16]byte{1}, [16]byte{2}
	own := map[string]string{"max.message.bytes": "5000"}
	state := standalone.State{Cluster: standalone.Cluster{Term: 30_000, NextProducer: fsm.ClientProducerBase + 5}, Topics: map[string]standalone.Topic{
		"orders": {UUID: hex.EncodeToString(brokerID[:]), KafkaID: hex.EncodeToString(knownID[:]), Declared: own, Epoch: 7}}}
	overrides := map[string]string{"retention.ms": "-1"}

	c := &foreigntopics.Content{KnownAs: fsm.KnownAs{ID: brokerID}, Config: overrides}
	continueEarlier(state, "orders", c)
	if c.KnownAs.ID != knownID || c.EpochOffset <= 30_007 || c.LastProducer < state.NextProducer || !maps.Equal(c.ConfigToAdopt(), own) {
		t.Errorf("the topic is adopted as %+v", c)
	}

	c = &foreigntopics.Content{KnownAs: fsm.KnownAs{ID: [16]byte{3}}, Config: overrides}
	continueEarlier(state, "orders", c)
	if c.KnownAs.ID != [16]byte{3} || c.EpochOffset != fsm.SkippedEpochs || !maps.Equal(c.ConfigToAdopt(), overrides) {
		t.Errorf("another topic with that name is adopted as %+v", c)
	}
}
