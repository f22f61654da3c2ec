package restore

import (
	"maps"
	"testing"

	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
)

func TestConfigsAreRestoredAsTheyWereSet(t *testing.T) {
	own := map[string]string{kafkaconfig.TimestampDifferenceMaxMs: "7", kafkaconfig.FormatVersion: "2.8"}
	state := &format.State{Topics: map[uint64]format.Topic{1: {Name: "t", Config: own}}}
	state.Cluster.Defaults = map[string]string{kafkaconfig.TimestampAfterMaxMs: "3600000"}
	here := Target{Segments: true, Defaults: map[string]string{kafkaconfig.CleanupPolicy: "compact"}}

	p := new(Plan)
	p.addTopics(state, []uint64{1}, here.Defaults)
	p.pinCompaction(here)

	want := map[string]string{kafkaconfig.CleanupPolicy: "compact", kafkaconfig.InheritedPolicy: "compact"}
	maps.Copy(want, own)
	if got := p.Topics[0].Config; !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
