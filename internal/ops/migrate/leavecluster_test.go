package migrate

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
)

// The command gets the status as JSON, so it must judge by the fields that are sent.
func TestIncompleteBrokerIsNotKept(t *testing.T) {
	const sent = `{"node_id": %d, "feature_level": %d,
		"safety": {"partitions": [{"topic": "orders", "partition": 4, "complete": [1, 3], "incomplete": [2]}]}}`
	check := func(node int) error {
		var st status.Cluster
		if err := json.Unmarshal(fmt.Appendf(nil, sent, node, fsm.MinServingLevel), &st); err != nil {
			t.Fatal(err)
		}
		return checkKept(&st)
	}

	if err := check(2); err == nil || !strings.Contains(err.Error(), "no complete replica of orders/4") {
		t.Errorf("the incomplete broker: %v", err)
	}
	if err := check(1); err != nil {
		t.Errorf("a complete broker: %v", err)
	}
}
