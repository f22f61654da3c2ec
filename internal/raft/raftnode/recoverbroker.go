package raftnode

import (
	"context"
	"fmt"
	"maps"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/stall"
)

// recoveryBrokerTimeout is how long a recovery waits for a response of the broker. It asks only once.
const recoveryBrokerTimeout = 10 * time.Second

// adviceBootstrap is the next step if the Raft logs cannot be recovered. It preserves the broker's records.
const adviceBootstrap = "bootstrap a new cluster on this broker's files: docs/operating/only-copy.md"

// checkBroker returns errStaleDataDir if the broker has committed records that are missing from the Raft logs. After a recovery, the
// check at startup cannot find such records, because they then have an earlier producer epoch. Their partitions would stay
// quarantined.
//
// A broker that does not respond does not prevent a recovery: a restored copy of a node may be recovered before its broker starts.
func (n *Node) checkBroker(logs []survivingLog) error {
	if n.cfg.Broker == nil || n.identity.Load().Recovering { // an interrupted recovery can only be completed
		return nil
	}

	states := make([]*fsm.Group, len(logs))
	for i := range logs {
		state := *logs[i].State
		state.Partitions = maps.Clone(state.Partitions) // Ahead may remove some
		// The broker of a diverged group is known to have records that are not in the log.
		if logs[i].diverged {
			clear(state.Partitions)
		}
		states[i] = &state
	}

	ctx, cancel := stall.WithTimeout(context.Background(), recoveryBrokerTimeout)
	defer cancel()
	ahead, err := n.cfg.Broker.Ahead(ctx, states, n.dataDirMoved())
	if ahead != "" {
		return fmt.Errorf("%w: %s%srecover with the newest data_dir. If there is none, %s", errStaleDataDir, ahead, advice.Next, adviceBootstrap)
	}
	if err != nil {
		n.log.Warn("the recovery has not checked that data_dir is as new as the broker's records", "error", err,
			"next", "if status later reports a replica that differs from the committed log, "+adviceBootstrap)
	}
	return nil
}
