package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"lockstep/internal/ops/doctor"
	"lockstep/internal/topicdefaults"
)

// differences returns the settings that differ between the nodes' brokers. It asks the
// node, or the brokers if the node does not run.
func (l *topicLister) differences(ctx context.Context) ([]topicdefaults.Difference, error) {
	client, err := ownAdmin(l.admin)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	found, err := client.Differences(ctx, l.admin.Listen)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return l.brokerDifferences(ctx)
	}
	return found, err
}

func (l *topicLister) brokerDifferences(ctx context.Context) ([]topicdefaults.Difference, error) {
	if len(l.others) == 0 && l.peers > 0 {
		return nil, doctor.ErrAlone
	}
	own, err := l.own.TopicDefaults(ctx)
	if err != nil {
		return nil, err
	}
	said := map[int32]map[string]string{l.self: own}
	for id, b := range l.others {
		if said[id], err = b.TopicDefaults(ctx); err != nil {
			return nil, fmt.Errorf("node %d: %w", id, err)
		}
	}
	return topicdefaults.Differences(said), nil
}
