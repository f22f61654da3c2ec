package doctor

import (
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
)

func TestConstantEpochsNameTheClientsThatCannotFailOver(t *testing.T) {
	found := leaderEpochFindings(&status.Cluster{FeatureLevel: fsm.RisingEpochsLevel - 1, Topics: 1})
	if len(found) != 1 || found[0].Severity != Warning || !strings.Contains(found[0].Why, "librdkafka 2.4.0 to 2.6.1") || !strings.Contains(found[0].Next, "restart") {
		t.Errorf("below the feature level, doctor finds %+v", found)
	}
	if found := leaderEpochFindings(&status.Cluster{FeatureLevel: fsm.RisingEpochsLevel, Topics: 1}); len(found) != 1 || found[0].Severity != OK {
		t.Errorf("at the feature level, doctor finds %+v", found)
	}
}
