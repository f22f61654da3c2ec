package topics

import (
	"maps"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
)

func withPolicy(revision uint64, policy string) *fsm.Open {
	return &fsm.Open{Topic: 1, Name: "a", Total: 1, Revision: revision, Config: map[string]string{"cleanup.policy": policy, "retention.ms": "1000"}}
}

func TestBrokerGetsRetentionOnlyWhenItIsHandedBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, b, _ := newKeeper(t)
		k.NoteOpened(withPolicy(0, "delete"))
		if err := <-ensure(t, k, 1); err != nil {
			t.Fatal(err)
		}
		kept := map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "-1", "retention.bytes": "-1"}
		k.NoteOpened(withPolicy(1, "compact"))
		if got := <-b.configured; !maps.Equal(got, kept) {
			t.Errorf("the broker got %v", got)
		}
		for _, want := range []map[string]string{withPolicy(1, "compact").Config, kept} {
			k.SetBrokerDeletes(want["retention.ms"] != "-1")
			if err := k.AwaitConfigured(t.Context()); err != nil || len(b.configured) != 1 {
				t.Fatalf("%d changes, %v", len(b.configured), err)
			}
			if got := <-b.configured; !maps.Equal(got, want) {
				t.Errorf("the broker got %v, want %v", got, want)
			}
		}
	})
}

// After a restart the log is read again from the checkpoint. The broker has records by then that its
// earlier policy would compact.
func TestBrokerNeverGetsOlderSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, b, cfg := newKeeper(t)
		k.NoteOpened(withPolicy(1, "compact"))
		if err := <-ensure(t, k, 1); err != nil {
			t.Fatal(err)
		}
		k.NoteOpened(withPolicy(2, "delete"))
		<-b.configured
		k.Wait()

		k, err := openKeeper(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer k.Wait()
		k.NoteOpened(withPolicy(1, "compact"))
		if err := <-ensure(t, k, 1); err != nil || len(b.configured) > 0 || k.SettingsAwaited(1) != nil {
			t.Fatalf("the broker got %d older settings, %v", len(b.configured), err)
		}
		k.NoteOpened(withPolicy(2, "delete"))
		if got := <-b.configured; got["cleanup.policy"] != "delete" {
			t.Errorf("the broker got %v", got)
		}
	})
}
