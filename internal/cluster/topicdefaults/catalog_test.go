package topicdefaults

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/watch"
)

const (
	retention = "log.retention.ms"
	week      = "604800000"
)

// cluster has a real catalog without Raft, and brokers whose disks are maps. Node 1 leads.
type cluster struct {
	t       *testing.T
	witness int32
	changes watch.Index

	mu      sync.Mutex
	catalog *fsm.Group
	nodes   map[int32]*Defaults
	files   map[int32]map[string]string
	dynamic map[int32]map[string]string
	refuses int32
	forbids int32 // the node that forbids the deletion of topics when it next starts
}

func newCluster(t *testing.T, witness int32, files ...string) *cluster {
	c := &cluster{t: t, witness: witness, catalog: fsm.NewGroup(fsm.CatalogGroup), nodes: map[int32]*Defaults{},
		files: map[int32]map[string]string{}, dynamic: map[int32]map[string]string{}}
	c.apply(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: fsm.FeatureLevel, Seed: 1})
	for i, value := range files {
		c.files[int32(i+1)], c.dynamic[int32(i+1)] = map[string]string{retention: value}, map[string]string{}
	}
	c.start(1, 2, 3)
	return c
}

func (c *cluster) locked(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
	c.changes.Set(c.changes.Get() + 1)
}

func (c *cluster) apply(kind fsm.Kind, body any) (r fsm.Result) {
	c.locked(func() {
		applied, err := c.catalog.Apply(c.catalog.Index+1, fsm.EncodeEntry(0, []fsm.Command{fsm.Control(kind, body)}))
		if err != nil {
			panic(err)
		}
		r = applied.Results[0]
	})
	return r
}

type catalogOf struct {
	*cluster
	self int32
}

func (c catalogOf) Read() (fsm.Defaults, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, changed := c.changes.Changed()
	return c.catalog.Catalog.Defaults, changed
}
func (c catalogOf) Current(context.Context) error { return nil }
func (c catalogOf) Leads() bool                   { return c.self == 1 }
func (c catalogOf) KeepsBans() bool               { return true }
func (c catalogOf) Replace(_ context.Context, d fsm.Defaults) error {
	if c.apply(fsm.KindReplaceDefaults, fsm.ReplaceDefaults{Defaults: d}).Verdict != fsm.Done {
		return ErrStale
	}
	return nil
}

// start starts nodes that know nothing, and do not wait for others.
func (c *cluster) start(ids ...int32) {
	for _, id := range ids {
		cfg := Config{Self: id, Logger: hclog.NewNullLogger(), Nodes: func() []int32 { return []int32{1, 2, 3} },
			Call: func(ctx context.Context, node int32, payload []byte) ([]byte, error) {
				if d := c.node(node); d != nil {
					return d.HandleCall(ctx, id, payload)
				}
				return nil, errAway
			}}
		d := NewWitness(cfg)
		if id != c.witness {
			d = New(c.withBroker(cfg))
		}
		d.Open()
		c.t.Cleanup(d.Close)
		d.mu.Lock()
		d.began = d.began.Add(-nodeTimeout)
		d.mu.Unlock()
		c.locked(func() { c.nodes[id] = d })
		d.tell(c.t.Context())
		d.publish()
	}
}

func (c *cluster) withBroker(cfg Config) Config {
	id := cfg.Self
	forbids := id == c.forbids
	cfg.DisablesDeletion = func() bool { return forbids }
	cfg.Catalog, cfg.Witness = catalogOf{c, id}, func() int32 { return c.witness }
	cfg.RefusedCodecs, cfg.Up = func() []string { return nil }, func() (bool, <-chan struct{}) { return true, nil }
	cfg.AskDynamic = func(context.Context) (has map[string]string, _ error) {
		c.locked(func() { has = maps.Clone(c.dynamic[id]) })
		return has, nil
	}
	cfg.Ask = func(context.Context) (map[string]string, error) {
		out := map[string]string{}
		c.locked(func() {
			for _, source := range []map[string]string{c.files[id], c.dynamic[id]} {
				for name, value := range source {
					if topics, ok := synonyms.TopicSettingOf(name); ok {
						out[topics] = value
					}
				}
			}
		})
		return out, nil
	}
	cfg.Alter = func(_ context.Context, change broker.SettingsChange) (err error) {
		c.locked(func() {
			if c.refuses == id {
				err = &broker.CodeError{Code: kerr.InvalidConfig.Code}
				return
			}
			for _, e := range change.Settings {
				if !change.ValidateOnly && e.Value == nil {
					delete(c.dynamic[id], e.Name)
				} else if !change.ValidateOnly {
					c.dynamic[id][e.Name] = *e.Value
				}
			}
		})
		return err
	}
	return cfg
}

func (c *cluster) node(id int32) *Defaults {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

func (c *cluster) stop(ids ...int32) {
	for _, id := range ids {
		c.node(id).Close()
		c.locked(func() { delete(c.nodes, id) })
	}
}

// await returns when ok, which is called with the lock.
func (c *cluster) await(what string, ok func(kept fsm.Defaults) bool) {
	c.t.Helper()
	for late := time.After(time.Minute); ; {
		c.mu.Lock()
		_, changed := c.changes.Changed()
		kept := c.catalog.Catalog.Defaults
		done := ok(kept)
		c.mu.Unlock()
		if done {
			return
		}
		select {
		case <-changed:
		case <-late:
			c.t.Fatalf("not %s: %+v", what, kept)
		}
	}
}

func (c *cluster) awaitInForce(want string) {
	c.t.Helper()
	c.await(want+" in force", func(kept fsm.Defaults) bool { return kept.TakenOver && kept.InForce["retention.ms"] == want })
}

// goesBy checks the first retention by which a node would delete.
func (c *cluster) goesBy(id int32, want string) {
	c.t.Helper()
	if s := until(c.t, c.node(id), "complete", func(s *State) bool { return s.Complete }); s.Merged["retention.ms"] != want {
		c.t.Errorf("node %d goes by %s, want %s", id, s.Merged["retention.ms"], want)
	}
}

func (c *cluster) alter(edits ...broker.SettingEdit) {
	c.t.Helper()
	if err := c.node(2).Alter(c.t.Context(), broker.SettingsChange{Settings: edits}); err != nil {
		c.t.Fatal(err)
	}
}

func set(name, value string) broker.SettingEdit { return broker.SettingEdit{Name: name, Value: &value} }

// All brokers lose their disks at once, and one no longer takes the setting.
func TestDefaultsOutliveTheBrokersDisks(t *testing.T) {
	c := newCluster(t, 0, week, week, week)
	c.alter(set(retention, "-1"), set("log.cleaner.threads", "2"), set("ssl.keystore.password", "secret"))
	c.goesBy(3, "-1")
	c.stop(1, 2, 3)
	c.locked(func() { clear(c.dynamic[1]); clear(c.dynamic[2]); clear(c.dynamic[3]); c.refuses = 3 })
	c.start(1, 2, 3)
	for id := int32(1); id <= 3; id++ {
		c.goesBy(id, "-1")
	}
	want := map[string]string{retention: "-1", "log.cleaner.threads": "2"}
	c.await("restored without the secret", func(kept fsm.Defaults) bool {
		return maps.Equal(kept.Set, want) && maps.Equal(c.dynamic[1], want) && maps.Equal(c.dynamic[2], want)
	})
	c.await("warned of", func(fsm.Defaults) bool { return strings.Contains(fmt.Sprint(c.nodes[3].Findings()), retention) })

	c.locked(func() { c.refuses = 0 })
	c.alter(broker.SettingEdit{Name: retention, Op: kmsg.IncrementalAlterConfigOpDelete})
	c.awaitInForce(week)
}

// One broker and the witness are a majority of the nodes, but not of the brokers.
func TestOneBrokersFileShortensNothing(t *testing.T) {
	c := newCluster(t, 3, "-1", "-1")
	c.awaitInForce("-1")
	c.stop(1, 2, 3)
	c.locked(func() { c.files[1][retention], c.files[2][retention] = week, week })
	c.start(1, 3)
	c.goesBy(1, "-1")
	c.node(1).record(t.Context())
	c.goesBy(1, "-1")
	if w := c.node(1).Findings(); len(w) != 1 || !strings.Contains(w[0].What, retention) {
		t.Errorf("warnings: %q", w)
	}
	c.start(2)
	c.awaitInForce(week)
	until(t, c.node(2), "shorter", func(s *State) bool { return s.Merged["retention.ms"] == week && len(s.Deferred) == 0 })
}

// Two brokers have lost the setting before the upgrade.
func TestUpgradeTakesTheDefaultsOver(t *testing.T) {
	c := newCluster(t, 0, week, week, week)
	c.stop(1, 2, 3)
	c.locked(func() { c.catalog.Catalog.Defaults, c.dynamic[3][retention] = fsm.Defaults{}, "-1" })
	c.start(1, 2, 3)
	c.await("on all brokers", func(kept fsm.Defaults) bool {
		return kept.Set[retention] == "-1" && c.dynamic[1][retention] == "-1" && c.dynamic[2][retention] == "-1"
	})
}
