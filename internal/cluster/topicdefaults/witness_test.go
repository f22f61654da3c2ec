package topicdefaults

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/broker"
)

// witnessed is two nodes with a broker, and node 3 without.
type witnessed struct {
	t       *testing.T
	running sync.Map // *Defaults by node
}

func (w *witnessed) start(id int32, retention string) *Defaults {
	cfg := Config{Self: id, Logger: hclog.NewNullLogger(), Nodes: func() []int32 { return []int32{1, 2, 3} },
		Call: func(ctx context.Context, node int32, payload []byte) ([]byte, error) {
			if d, ok := w.running.Load(node); ok {
				return d.(*Defaults).HandleCall(ctx, id, payload)
			}
			return nil, errors.New("it is down")
		}}
	d := NewWitness(cfg)
	if id != 3 {
		cfg.Witness, cfg.RefusedCodecs = func() int32 { return 3 }, func() []string { return nil }
		cfg.Up = func() (bool, <-chan struct{}) { return true, nil }
		cfg.Ask = func(context.Context) (map[string]string, error) {
			return map[string]string{"retention.ms": retention}, nil
		}
		cfg.Alter = func(context.Context, broker.SettingsChange) error { return nil }
		d = New(cfg)
	}
	w.running.Store(id, d)
	d.Open()
	w.t.Cleanup(d.Close)
	return d
}

func (w *witnessed) stop(id int32) {
	d, _ := w.running.LoadAndDelete(id)
	d.(*Defaults).Close()
}

// Two brokers need no witness to know their settings, or to change them.
func TestBrokersDoNotWaitForTheWitness(t *testing.T) {
	w := &witnessed{t: t}
	one := w.start(1, "9")
	w.start(2, "5")
	if s := until(t, one, "told by both", func(s *State) bool { return len(s.Nodes) == 2 }); !s.Complete {
		t.Error("node 1 waits for the witness")
	}
	if err := one.Alter(t.Context(), broker.SettingsChange{}); err != nil {
		t.Error(err)
	}
}

// A node that starts while the other broker is away learns its settings from the witness. If that
// does not know them either, the two are a majority.
func TestWitnessStandsInForABroker(t *testing.T) {
	w := &witnessed{t: t}
	witness := w.start(3, "")
	w.start(1, "9")
	until(t, witness, "told by node 1", func(s *State) bool { return s.Nodes[1] != nil })
	w.stop(1)
	if s := until(t, w.start(2, "5"), "sure", func(s *State) bool { return s.Complete }); s.Merged["retention.ms"] != "9" {
		t.Errorf("topics get %v", s.Merged)
	}
	w.stop(2)
	w.stop(3)
	w.start(3, "")
	two := w.start(2, "5")
	until(t, two, "told by the witness", func(s *State) bool { return len(s.Nodes) == 2 })
	two.mu.Lock()
	two.began = time.Now().Add(-2 * nodeTimeout)
	two.mu.Unlock()
	two.publish()
	if !two.State().Complete {
		t.Error("node 2 waits for node 1 for ever")
	}
}
