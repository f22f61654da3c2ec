//go:build e2e

package compat

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// coordinatorHost is three nodes, each of which may be taken away and come back.
type coordinatorHost interface {
	kill(id int) // with its broker
	stop(id int) // as for an upgrade
	restart(id int)
	suspend(id int)
	resume(id int)
	settled(ctx context.Context) // returns when all that came back is in service
}

type lockstepNodes struct{ *harness.Cluster }

func (h *lockstepNodes) kill(id int) { h.KillNode(id) }
func (h *lockstepNodes) stop(id int) { h.Node(id).StopProxy(h.T) }

func (h *lockstepNodes) restart(id int) {
	if !h.Node(id).Broker.Proc.Exited() {
		h.Node(id).StartProxy(h.T)
		return
	}
	h.RestartNode(id)
}

func (h *lockstepNodes) suspend(id int) { h.signal(id, syscall.SIGSTOP) }
func (h *lockstepNodes) resume(id int)  { h.signal(id, syscall.SIGCONT) }

func (h *lockstepNodes) signal(id int, sig syscall.Signal) {
	for _, p := range []*harness.Process{h.Node(id).Proc, h.Node(id).Broker.Proc} {
		if err := p.Signal(sig); err != nil {
			h.T.Fatal(err)
		}
	}
}

func (h *lockstepNodes) settled(context.Context) { h.WaitHealthy() }

type nativeNodes struct {
	t *testing.T
	k *harness.Contestant
}

func (h *nativeNodes) broker(id int) *harness.Broker { return h.k.Natives[id-1] }
func (h *nativeNodes) kill(id int)                   { h.broker(id).Kill9(h.t) }
func (h *nativeNodes) stop(id int)                   { h.broker(id).Stop(h.t) }

func (h *nativeNodes) restart(id int) {
	if err := h.broker(id).Spawn(); err != nil {
		h.t.Fatal(err)
	}
}

func (h *nativeNodes) suspend(id int) { h.signal(id, syscall.SIGSTOP) }
func (h *nativeNodes) resume(id int)  { h.signal(id, syscall.SIGCONT) }

func (h *nativeNodes) signal(id int, sig syscall.Signal) {
	if err := h.broker(id).Proc.Signal(sig); err != nil {
		h.t.Fatal(err)
	}
}

// settled waits until every replica is in sync.
func (h *nativeNodes) settled(context.Context) {
	harness.WaitFor(h.t, "all replicas in sync", harness.HealthyWithin, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		req := kmsg.NewPtrMetadataRequest()
		req.SetVersion(9)
		resp, err := harness.RawCall[*kmsg.MetadataResponse](ctx, h.k.Seeds[0], req)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if len(p.ISR) < len(p.Replicas) {
					return fmt.Errorf("%s/%d has replicas %v, in sync are %v", *t.Topic, p.Partition, p.Replicas, p.ISR)
				}
			}
		}
		return nil
	})
}
