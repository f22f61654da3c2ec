package apply

import (
	"errors"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// closeWhileTheBrokerIsDown leaves the deletion of topic a pending, and suspends the Raft group that has closed it. The topic has
// a partition in a second group. It returns the state from before the deletion.
func closeWhileTheBrokerIsDown(t *testing.T) (w *world, before []byte) {
	w = newWorld(t, 2, nil)
	w.open(1, 1, "a", 0)
	w.open(2, 1, "a", 1)
	w.send(tpA, 2)
	w.send(tpB, 2)
	w.settled()
	before = w.heads[1].Encode()

	w.broker.stop()
	w.closeTopic(1, 1)
	w.dealt(1)
	w.suspend(1)
	return w, before
}

func TestPendingDeletionOfADivergedStateIsCancelled(t *testing.T) {
	w, right := closeWhileTheBrokerIsDown(t)
	bound, _ := w.applier.topics.Binding(1)
	if err := errors.Join(w.applier.QuarantineDiverged(1, nil), w.applier.ReviveTopics(t.Context(), map[uint64]string{1: "a"})); err != nil {
		t.Fatal(err)
	}
	w.replaceState(1, right)
	w.groups[tpA] = 1
	w.broker.start()

	w.send(tpB, 1)
	w.back(tpA)
	w.back(tpB)
	if info, err := w.local.Topic(t.Context(), "a"); err != nil || info.UUID != bound.UUID {
		t.Errorf("the broker has lost the topic: %+v, %v", info, err)
	}

	w.send(tpA, 1)
	w.restart()
	w.back(tpA)
	w.back(tpB)
}

func TestDeletionWaitsUntilItsGroupResumes(t *testing.T) {
	t.Parallel()
	w, _ := closeWhileTheBrokerIsDown(t)
	w.broker.start()
	if err := w.local.WaitUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	// Nothing signals that a deletion has not happened, so watch the topic for longer than the pause between two attempts.
	for end := time.Now().Add(1500 * time.Millisecond); time.Now().Before(end) && watch.Pause(t.Context(), 100*time.Millisecond); {
		if _, err := w.local.Topic(t.Context(), "a"); err != nil {
			t.Fatalf("looking the topic up during the suspension: %v", err)
		}
	}

	w.logs[1].suspended.Set(false)
	w.await("the deletion", func() bool {
		_, err := w.local.Topic(t.Context(), "a")
		return errors.Is(err, broker.ErrNoTopic)
	})
}

func TestConfigOfADivergedStateIsReplaced(t *testing.T) {
	const lag = "min.compaction.lag.ms"
	for name, test := range map[string]struct {
		revision uint64 // of the majority's config
		restart  bool
	}{
		"an older revision":                  {revision: 1},
		"an older revision, after a restart": {revision: 1, restart: true},
		"the same revision":                  {revision: 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, nil)
			w.open(1, 1, "a", 0)
			w.send(tpA, 2)
			w.settled()
			right, err := fsm.DecodeGroup(w.heads[1].Encode())
			if err != nil {
				t.Fatal(err)
			}
			confirmed := *right.Topics[1]
			confirmed.Config, confirmed.Revision = map[string]string{lag: "1000"}, test.revision
			right.Topics[1] = &confirmed

			w.setConfig(1, 2, map[string]string{lag: "2000"}, 1)
			w.brokerSays(lag, "2000")
			w.suspend(1)
			if test.restart {
				w.restart()
			}
			read := func(visit func(*fsm.Group)) { visit(right) }
			if err := w.applier.RestoreConfigs(t.Context(), map[uint64]string{1: "a"}, read); err != nil {
				t.Fatal(err)
			}
			w.replaceState(1, right.Encode())
			w.brokerSays(lag, "1000")
			w.back(tpA)
			if b, _ := w.applier.topics.Binding(1); b.Revision != test.revision {
				t.Errorf("the binding has revision %d", b.Revision)
			}

			w.setConfig(1, test.revision+1, map[string]string{lag: "3000"}, 1)
			w.brokerSays(lag, "3000")
		})
	}
}
