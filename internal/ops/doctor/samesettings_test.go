package doctor

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lockstep/internal/cluster/topicdefaults"
)

func TestSameSettings(t *testing.T) {
	run := func(found []topicdefaults.Difference, err error) []Finding {
		return sameSettingsCheck(func(context.Context) ([]topicdefaults.Difference, error) { return found, err }).Run(t.Context())
	}
	if got := run(nil, nil); len(got) != 1 || got[0].Severity != OK {
		t.Errorf("%+v", got)
	}
	if got := run(nil, errOnlyLocalBroker); got[0].Severity != Unknown || !strings.Contains(got[0].Next, "--brokers") {
		t.Errorf("%+v", got)
	}
	if got := run(nil, errors.New("silent")); got[0].Severity != Unknown {
		t.Errorf("%+v", got)
	}
	got := run([]topicdefaults.Difference{{Setting: "cleanup.policy", Broker: "log.cleanup.policy", Nodes: map[int32]string{2: "delete", 1: "compact"}}}, nil)
	if len(got) != 1 || got[0].Severity != Warning || got[0].What != "log.cleanup.policy differs: compact on node 1, delete on node 2" ||
		!strings.Contains(got[0].Why, "have none on all nodes") || !strings.Contains(got[0].Next, "log.cleanup.policy") {
		t.Errorf("%+v", got)
	}
}
