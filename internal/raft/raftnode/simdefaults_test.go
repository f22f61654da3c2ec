package raftnode

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"time"

	"lockstep/fsm"
)

// simDefaults is an operator who changes the cluster's defaults through any node, by that node's copy of
// the catalog, which may be old. Each change adds one setting, so none may ever be missing again.
type simDefaults struct {
	w     *simWorld
	acked []string
}

func defaultsOf(n *Node) (d fsm.Defaults, level int) {
	n.Catalog().Read(func(g *fsm.Group) { d, level = g.Catalog.Defaults, g.Catalog.FeatureLevel })
	return d, level
}

func (d *simDefaults) run(ctx context.Context) {
	rnd := rand.New(rand.NewPCG(d.w.plan.Seed, 9))
	for number := 0; simPause(ctx, 200) == nil; number++ {
		if n := d.w.machines[rnd.IntN(len(d.w.machines))].running(); n != nil {
			_ = d.change(ctx, n, strconv.Itoa(number)) // it may or may not count
		}
	}
}

func (d *simDefaults) change(ctx context.Context, n *Node, name string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	next, level := defaultsOf(n)
	if level < fsm.MajorityLevel {
		if _, err := n.Submit(ctx, fsm.CatalogGroup, fsm.Control(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: fsm.MajorityLevel, Seed: 1})); err != nil {
			return err
		}
	}
	set := map[string]string{name: "-1"}
	maps.Copy(set, next.Set)
	next.Set = set
	r, err := n.Submit(ctx, fsm.CatalogGroup, fsm.Control(fsm.KindReplaceDefaults, fsm.ReplaceDefaults{Defaults: next}))
	if err == nil && r.Verdict != fsm.Done {
		err = fmt.Errorf("the change is refused: %s", r.Message)
	}
	if err == nil {
		d.acked = append(d.acked, name)
	}
	return err
}

// check makes a last change, and waits until every node has all that were acknowledged.
func (d *simDefaults) check(ctx context.Context) {
	if len(d.w.faulty()) > 0 {
		return
	}
	_ = d.w.until(ctx, "all nodes have the cluster's defaults", func(ctx context.Context) error {
		for _, m := range d.w.machines {
			n := m.running()
			if n == nil {
				return fmt.Errorf("node %d is down", m.id)
			}
			if len(d.acked) == 0 || d.acked[len(d.acked)-1] != "last" {
				if err := d.change(ctx, n, "last"); err != nil {
					return err
				}
			}
			has, _ := defaultsOf(n)
			for _, name := range d.acked {
				if has.Set[name] == "" {
					return fmt.Errorf("node %d lacks change %s", m.id, name)
				}
			}
		}
		return nil
	})
}
