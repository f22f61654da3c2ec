package raftnode

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/raft/raftnode/logend"
)

const (
	simDamage    = "damage"    // a file of its data_dir is changed, cut or removed while it is down
	simForgetful = "forgetful" // it loses the end of its log, and only a node that was cut off runs beside it
)

// simHarm says what happens to a data_dir. Its zero value is nothing.
type simHarm struct {
	seed uint64 // decides the file and its damage
	end  bool   // the newest file of the load's log is emptied or removed
}

// simDamaged is a damage on which the node has not run yet.
type simDamaged struct {
	file   string // relative to data_dir
	before map[string][]byte
}

// addDamage draws from a stream of its own, so that a seed keeps its other faults.
func (p *simPlan) addDamage() {
	rnd := rand.New(rand.NewPCG(p.Seed, 45))
	for range rnd.IntN(4) {
		node := int32(1 + rnd.IntN(p.Nodes))
		e := simEvent{At: time.Second + time.Duration(rnd.IntN(10_000))*time.Millisecond, Kind: simDamage, Node: node,
			Peer: 1 + node%int32(p.Nodes), For: time.Duration(100+rnd.IntN(500)) * time.Millisecond, In: 1 + rnd.IntN(1<<20)}
		if rnd.IntN(5) == 0 {
			e.Kind = simForgetful
		}
		p.Events = append(p.Events, e)
	}
	slices.SortStableFunc(p.Events, func(a, b simEvent) int { return int(a.At - b.At) })
}

// damage plays simDamage and simForgetful.
func (w *simWorld) damage(ctx context.Context, e simEvent) {
	m, behind := w.machines[e.Node-1], w.machines[e.Peer-1]
	o := simOrder{kind: []string{simKill, simPower, simStop}[e.In%3], down: e.For, harm: simHarm{seed: uint64(e.In)}}
	if e.Kind == simDamage {
		m.order(ctx, o)
		return
	}
	heal := w.isolate(behind.id)
	_ = simPause(ctx, 1500)
	for _, other := range w.machines {
		if other != m && other != behind {
			other.order(ctx, simOrder{kind: simKill, down: 3 * time.Second})
		}
	}
	o.kind, o.harm.end = simPower, true
	m.order(ctx, o)
	heal()
	_ = simPause(ctx, 3000)
}

// harm damages one file of a machine that is down.
func (m *simMachine) harm(o simOrder) error {
	if o.harm.seed == 0 {
		return nil
	}
	names, err := filesIn(m.dataDir())
	d := &simDamaged{before: make(map[string][]byte)}
	for _, name := range names {
		raw, readErr := os.ReadFile(filepath.Join(m.dataDir(), name))
		d.before[name], err = raw, errors.Join(err, readErr)
		if o.kind == simPower && filepath.Base(name) == logend.File { // it is never synced
			err = errors.Join(err, os.Truncate(filepath.Join(m.dataDir(), name), 0))
		}
	}
	if err != nil {
		return err
	}
	rnd := rand.New(rand.NewPCG(o.harm.seed, 1))
	d.file = names[rnd.IntN(len(names))]
	how := rnd.IntN(4)
	if o.harm.end {
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".wal") && !strings.HasSuffix(name, "log.db") })
		d.file, how = names[len(names)-1], how%2
	}
	m.damaged = d
	path, raw := filepath.Join(m.dataDir(), d.file), slices.Clone(d.before[d.file])
	switch at := usedByte(rnd, raw); {
	case how == 0: // it keeps its inode, by which a witness knows its data_dir
		return os.Rename(path, m.removedFile())
	case how == 1 || len(raw) == 0:
		return os.Truncate(path, int64(at*rnd.IntN(2)))
	default:
		raw[at] ^= 1 << rnd.IntN(8)
		return os.WriteFile(path, raw, 0o600)
	}
}

func (m *simMachine) removedFile() string { return m.dataDir() + "-removed" }

// refuses reports whether a node ends because of a damaged file, before it takes part, and says so.
func (m *simMachine) refuses(n *Node, err error) bool {
	return m.damaged != nil && !ranRaft(n) && namesFileAndStep(err, m.damaged.file)
}

func ranRaft(n *Node) bool {
	return slices.ContainsFunc(n.groups, func(g *Group) bool { return g.Raft() != nil })
}

// mend gives a node that did not take part its data_dir back as it was. One that did keeps the damage.
func (m *simMachine) mend(ran bool) error {
	d := m.damaged
	if m.damaged = nil; d == nil || ran {
		return os.RemoveAll(m.removedFile())
	}
	path := filepath.Join(m.dataDir(), d.file)
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if renameErr := os.Rename(m.removedFile(), path); !errors.Is(renameErr, os.ErrNotExist) {
		err = errors.Join(err, renameErr)
	}
	names, listErr := filesIn(m.dataDir())
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return d.before[name] != nil }) {
		err = errors.Join(err, os.Remove(filepath.Join(m.dataDir(), name)))
		_ = os.Remove(filepath.Dir(filepath.Join(m.dataDir(), name))) // if that was its last file
	}
	for name, raw := range d.before {
		path := filepath.Join(m.dataDir(), name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, raw, 0o600))
	}
	m.disk.replaced()
	return errors.Join(err, listErr)
}

// Node 2 is cut off while node 1 and the witness acknowledge records. Then node 1 is down, and the
// witness has lost the end of its log.
func TestForgetfulWitness(t *testing.T) {
	t.Parallel()
	for in := 1; in <= 2; in++ {
		plan := &simPlan{Seed: 1, Nodes: 3, Store: StoreWAL, Pause: 150, Witness: 3,
			Events: []simEvent{{At: 2 * time.Second, Kind: simForgetful, Node: 3, Peer: 2, In: in}}}
		if faults, _ := simulate(t, plan); len(faults) > 0 {
			t.Error(strings.Join(faults, "\n"))
		}
	}
}
