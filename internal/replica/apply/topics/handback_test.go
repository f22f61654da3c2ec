package topics

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
)

// settingsBroker remembers whose settings its one topic has.
type settingsBroker struct {
	*memoryBroker
	own map[string]string // nil: Lockstep's
}

func (b *settingsBroker) SetOwnTopicConfig(_ context.Context, _ string, own map[string]string) ([]string, error) {
	b.own = own
	return nil, nil
}

func (b *settingsBroker) EnsureTopicConfig(context.Context, string, map[string]string) (changed bool, err error) {
	changed, b.own = b.own != nil, nil
	return changed, nil
}

func TestOwnSettingsAreTakenBackBeforeTheNextBatch(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			_, memory, cfg := newKeeper(t)
			b := &settingsBroker{memoryBroker: memory}
			cfg.Broker = b
			start := func() (*Keeper, func()) {
				ctx, cancel := context.WithCancel(t.Context())
				k, err := openKeeper(ctx, cfg)
				if err != nil {
					t.Fatal(err)
				}
				k.NoteOpened(&fsm.Open{Topic: 1, Name: "a", Total: 1, Config: map[string]string{"compression.type": "gzip", "min.insync.replicas": "2"}})
				return k, func() { cancel(); k.Wait() }
			}
			k, stop := start()
			defer func() { stop() }()
			if err := <-ensure(t, k, 1); err != nil {
				t.Fatal(err)
			}
			if busy, err := k.HandBack(t.Context(), b, func(uint64) bool { return false }); err != nil || !slices.Equal(busy, []string{"a"}) || b.own != nil {
				t.Fatalf("while a batch is on its way: busy %v, %v, settings %v", busy, err, b.own)
			}
			for range 2 {
				if busy, err := k.HandBack(t.Context(), b, func(uint64) bool { return true }); err != nil || busy != nil {
					t.Fatal(busy, err)
				}
			}
			if err := <-ensure(t, k, 1); err != nil || !maps.Equal(b.own, map[string]string{"compression.type": "gzip"}) {
				t.Fatalf("after an attach the broker has %v: %v", b.own, err)
			}
			if restart {
				stop()
				k, stop = start()
			}
			wait := k.SettingsAwaited(1)
			if wait == nil {
				t.Fatal("a batch may be sent, and the broker would compress it again")
			}
			<-wait
			if binding, _ := k.Binding(1); b.own != nil || binding.HandedBack || k.SettingsAwaited(1) != nil {
				t.Errorf("afterwards the broker has %v, and the binding is %+v", b.own, binding)
			}
		})
	}
}
