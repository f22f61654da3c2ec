package kubemove

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/broker"
	"lockstep/internal/ops/doctor"
)

// prescan reads the broker's topics while it still serves its clients, and hands the result to node 1. The node cannot do that
// itself: it must not reach the broker yet.
func (t *Takeover) prescan(ctx context.Context, p plan) error {
	bc, err := t.asNode(p.IP)
	if err != nil {
		return err
	}

	t.Log.Info("reading the topics, so that node 1 reads only what is new while clients wait")
	encoded, err := doctor.Prescan(ctx, bc, t.Log.StandardWriter(&hclog.StandardLoggerOptions{}))
	if err != nil {
		return fmt.Errorf("read the topics of the broker, which serves its clients as before: %w", err)
	}
	return t.await(ctx, "node 1 has received the results of the scan", func(ctx context.Context) error { return t.StorePrescan(ctx, encoded) })
}

// producersHaveStopped repeats a check of the doctor just before the restart. A NetworkPolicy leaves existing connections open,
// and the Job cannot drop packets in another pod, so nothing else keeps a commit from meeting the broker's shutdown.
func (t *Takeover) producersHaveStopped(ctx context.Context, p plan) (err error) {
	pods, err := t.runningPods(ctx, p.Selector) // the pod may have been replaced during the wait
	if err != nil {
		return err
	} else if len(pods) == 0 {
		return errors.New("the broker has no running pod")
	}
	bc, err := t.asNode(pods[0].Status.PodIP)
	if err != nil {
		return err
	}
	admin := broker.NewAdmin(bc)
	defer func() { err = errors.Join(err, admin.Close()) }()

	active, err := doctor.ProducersAtRisk(ctx, admin)
	if len(active) > 0 {
		return fmt.Errorf("the producers with the transactional ids %q are active: stop them until node 1 serves", active)
	}
	return err
}
