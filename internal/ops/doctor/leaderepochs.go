package doctor

import (
	"context"
	"fmt"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/cluster/status"
)

// leaderEpochsCheck warns if the cluster does not raise leader epochs yet, because some clients then cannot fail over.
func leaderEpochsCheck(cfg configs.Admin) Check {
	return Check{"leader epochs", func(ctx context.Context) []Finding {
		st, err := askStatus(ctx, cfg)
		if err != nil {
			return nil // runningNodeCheck reports that the node does not run
		}
		return leaderEpochFindings(&st)
	}}
}

func leaderEpochFindings(st *status.Cluster) []Finding {
	switch {
	case st.FeatureLevel >= fsm.RisingEpochsLevel:
		return ok("every change of leader raises the leader epoch")
	case st.Topics == 0:
		return nil
	}
	return []Finding{{Severity: Warning,
		What: fmt.Sprintf("leader epochs do not rise, because the cluster has feature level %d and needs %d", st.FeatureLevel, fsm.RisingEpochsLevel),
		Why: "applications on librdkafka 2.4.0 to 2.6.1, which includes Confluent's clients of these versions and rdkafka-ruby 0.17 to " +
			"0.20, do not follow a new leader of a migrated topic, and report no error",
		Next: "upgrade every node, and start those that are down; until then, use librdkafka 2.8 or later, " +
			"or restart such applications after each change of leader"}}
}
