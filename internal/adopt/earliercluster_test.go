package adopt

import (
	"encoding/hex"
	"maps"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/replica/foreigntopics"
)

func TestTopicContinuesThatOfAnEarlierCluster(t *testing.T) {
	brokerID, knownID := [16]byte{1}, [16]byte{2}
	own := map[string]string{"max.message.bytes": "5000"}
	state := standalone.State{Term: 30_000, NextProducer: fsm.ClientProducerBase + 5, Topics: map[string]standalone.Topic{
		"orders": {UUID: hex.EncodeToString(brokerID[:]), KafkaID: hex.EncodeToString(knownID[:]), Declared: own, Epoch: 7}}}
	overrides := map[string]string{"retention.ms": "-1"}

	c := &foreigntopics.Content{KnownAs: fsm.KnownAs{ID: brokerID}, Config: overrides}
	continueEarlier(state, nil, "orders", c)
	if c.KnownAs.ID != knownID || c.EpochOffset <= 30_007 || c.LastProducer < state.NextProducer || !maps.Equal(c.ConfigToAdopt(), own) {
		t.Errorf("the topic is adopted as %+v", c)
	}

	c = &foreigntopics.Content{KnownAs: fsm.KnownAs{ID: [16]byte{3}}, Config: overrides}
	continueEarlier(state, nil, "orders", c)
	if c.KnownAs.ID != [16]byte{3} || c.EpochOffset != fsm.SkippedEpochs || !maps.Equal(c.ConfigToAdopt(), overrides) {
		t.Errorf("another topic with that name is adopted as %+v", c)
	}
}

// An archive may be restored on a broker whose file has Kafka's seven days in place of the earlier broker's retention.
func TestANewClustersDefaultsDeleteNothingThatTheEarlierOnesKept(t *testing.T) {
	id := [16]byte{1}
	state := standalone.State{Topics: map[string]standalone.Topic{
		"orders": {UUID: hex.EncodeToString(id[:]), Inherited: map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}}}}

	c := &foreigntopics.Content{KnownAs: fsm.KnownAs{ID: id}}
	continueEarlier(state, map[string]string{"retention.ms": "604800000", "retention.bytes": "-1"}, "orders", c)
	if want := map[string]string{"retention.ms": "-1"}; !maps.Equal(c.ConfigToAdopt(), want) {
		t.Errorf("the topic has %v, want %v", c.ConfigToAdopt(), want)
	}
}

// The clock has been set back, or that of the earlier cluster was ahead.
func TestAnEarlierClustersProducerIDsWinOverTheClock(t *testing.T) {
	const lost = 1_000_000 // given out after the last that is known
	ahead := fsm.ProducerIDAt(time.Now().AddDate(1, 0, 0).UnixMicro())

	noted, logged, ofBroker := &foreigntopics.Content{}, &foreigntopics.Content{LastProducer: ahead}, &foreigntopics.Content{LastProducer: 7}
	continueEarlier(standalone.State{NextProducer: ahead}, nil, "orders", noted)
	continueEarlier(standalone.State{}, nil, "orders", logged)
	continueEarlier(standalone.State{}, nil, "orders", ofBroker)
	if min(noted.LastProducer, logged.LastProducer) < ahead+lost || ofBroker.LastProducer != 7 {
		t.Errorf("the last producers are %d, %d and %d", noted.LastProducer, logged.LastProducer, ofBroker.LastProducer)
	}
}

func TestAnEarlierClustersOffsetsEndWithTheLog(t *testing.T) {
	c := &foreigntopics.Content{Partitions: []fsm.AdoptedPartition{{End: 10}, {End: 10}}, Offsets: []fsm.AdoptedOffset{{Offset: 12}, {Partition: 1, Offset: 3}}}
	continueEarlier(standalone.State{}, nil, "orders", c)
	if c.Offsets[0].Offset != 10 || c.Offsets[1].Offset != 3 {
		t.Errorf("the offsets are %+v", c.Offsets)
	}
}
