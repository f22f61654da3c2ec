package kubemove

import (
	"context"
	"fmt"

	"github.com/hashicorp/go-hclog"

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
	return t.await(ctx, "node 1 has what was read", func(ctx context.Context) error { return t.StorePrescan(ctx, encoded) })
}
