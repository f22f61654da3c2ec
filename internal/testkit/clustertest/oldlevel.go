package clustertest

import (
	"testing"

	"lockstep/fsm"
)

// StoppedAtLevel returns three stopped nodes whose catalog has a feature level below fsm.MinServingLevel, as a release before 1.5.0
// leaves it. The nodes support every level when they are started again.
func StoppedAtLevel(t *testing.T, level int, edit func(*Config)) *Rig {
	t.Helper()
	unknown := fsm.FeatureLevel - level // only changed while all nodes are stopped
	r := NewRig(t, func(cfg *Config) {
		if edit != nil {
			edit(cfg)
		}
		cfg.UnknownLevels = unknown
	})

	r.Start(1, 2, 3)
	for _, m := range r.Members {
		r.Holds(m, fsm.CatalogGroup, "all members", func(g *fsm.Group) bool { return len(g.Catalog.Nodes) == 3 })
	}
	leader := r.Members[1].Node
	r.Submit(leader, fsm.CatalogGroup, fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: level, Seed: 1})
	for _, m := range r.Members {
		r.LevelIs(m, level)
	}

	r.Stop(1, 2, 3)
	unknown = 0
	return r
}
