package exchange

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/security/aclsync"
)

// quarantining is a node that quarantines a replica while the others verify theirs.
type quarantining struct {
	Cluster
	Access
	Broker
	quarantined string
}

func (q *quarantining) ExchangeReadiness(context.Context) (controller.ExchangeReadiness, error) {
	return controller.ExchangeReadiness{Brokers: []int32{2}, Quarantined: q.quarantined}, nil
}

func (q *quarantining) VerifyPeerReplicas(context.Context, controller.LogEnd) error {
	q.quarantined = "orders"
	return nil
}

func (*quarantining) Drain(context.Context, int32, bool) ([]string, error) {
	return nil, errors.New("the node is drained")
}

func (*quarantining) OnlyHere(context.Context) (users, acls, quotas aclsync.Direct, _ error) {
	return users, acls, quotas, nil
}

func (*quarantining) ClusterID(context.Context) (string, error) { return "old", nil }

func TestBeginLooksAtTheBrokerAfterTheVerification(t *testing.T) {
	node := new(quarantining)
	defaults := &topicdefaults.State{Complete: true, Nodes: map[int32]map[string]string{2: {}}}
	e := New(Config{Self: 1, DataDir: t.TempDir(), Cluster: node, Access: node, Broker: node,
		Health:   func() broker.HealthState { return broker.HealthState{Up: true} },
		Foreign:  func(context.Context) (*adopt.ForeignReport, error) { return new(adopt.ForeignReport), nil },
		Bound:    func(int) []topics.Bound { return nil },
		Defaults: func() *topicdefaults.State { return defaults }})

	got, err := e.Begin(t.Context(), nil)
	if err != nil || len(got.Refusals) != 1 || !strings.Contains(got.Refusals[0], "orders") {
		t.Errorf("%+v, %v", got, err)
	}
}
