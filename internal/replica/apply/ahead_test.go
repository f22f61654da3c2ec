package apply

import (
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/apply/stale"
	"lockstep/internal/testkit/wiretest"
)

// states returns copies of the groups' state machines.
func (w *world) states(t *testing.T) (out []*fsm.Group) {
	t.Helper()
	for _, g := range w.heads {
		c, err := fsm.DecodeGroup(g.Encode())
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, c)
	}
	return out
}

// If the broker has later batches of this cluster than the Raft logs of any group, the logs are
// old. Nothing else counts against them.
func TestBrokerAheadOfTheLog(t *testing.T) {
	w := newWorld(t, 2, nil)
	w.open(1, 1, "a", 0, 1)
	w.open(2, 1, "a", 2)
	w.send(tpA, 3)
	w.send(tpC, 3)
	w.settled()
	ask := func(what string, states []*fsm.Group, want string) {
		t.Helper()
		got, err := stale.Ahead(t.Context(), w.local, states)
		if err != nil || !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, %v, want %q", what, got, err, want)
		}
	}
	old := w.states(t)
	ask("the same", old, "")
	w.send(tpC, 1)
	w.settled()
	ask("an old log", old, "a-2 ends at offset")
	ask("the newest log", w.states(t), "")
	for _, g := range old {
		if p := g.Partitions[tpC]; p != nil {
			p.Epoch++
		}
	}
	ask("what a recovery gave up", old, "")

	newest := w.states(t)
	w.stop()
	if r := w.local.rawAppend(t, "a", 0, makeBatch(1, 5, 1)); r.Code != 0 {
		t.Fatal(r)
	}
	ask("what somebody else wrote", newest, "")
	if r := w.local.rawAppend(t, "a", 1, wiretest.WithProducer(makeBatch(1, 5, 1), partlog.ProducerID(1), 0, 0)); r.Code != 0 {
		t.Fatal(r)
	}
	ask("the first record of a partition", newest, "a-1 ends at offset 1")
	if err := w.local.DeleteTopic(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	ask("no topic", newest, "")
	w.broker.stop()
	if got, err := stale.Ahead(t.Context(), w.local, newest); err == nil {
		t.Errorf("a broker that is down says %q", got)
	}
	w.broker.start()
}

// A foreign write makes the broker's log longer, but says nothing against the Raft log.
func TestAheadAfterAForeignWrite(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	w.local.rawAppend(t, "a", 0, makeBatch(1, 5, 1))
	w.send(tpA, 1)
	w.wantQuarantine(tpA, "at offset")
	if got, err := stale.Ahead(t.Context(), w.local, w.states(t)); got != "" || err != nil {
		t.Errorf("the newest log is taken for an old one: %q, %v", got, err)
	}
}

// Logs are old, too, if they do not know a topic or a partition that has records.
func TestNewerTopicsAndPartitions(t *testing.T) {
	w := newWorld(t, 1, nil)
	none := w.states(t)
	w.open(1, 1, "a", 0, 1, 2)
	w.send(tpC, 3)
	w.settled()
	knows := func(o fsm.Open) []*fsm.Group { return []*fsm.Group{{Topics: map[uint64]*fsm.Open{o.Topic: &o}}} }
	for what, c := range map[string]struct {
		states []*fsm.Group
		old    bool
	}{
		"the newest log":              {w.states(t), false},
		"before the topic":            {none, true},
		"before the partition":        {knows(fsm.Open{Topic: 1, Name: "a", Total: 2}), true},
		"before it was created again": {knows(fsm.Open{Name: "a", Total: 3}), true},
		"adopted from a cluster":      {knows(fsm.Open{Name: "a", Total: 3, Adopted: new(fsm.Adopted)}), false},
		"after its deletion":          {knows(fsm.Open{Topic: 2, Name: "b", Total: 1}), false},
	} {
		if got, err := stale.Newer(t.Context(), w.local, c.states); err != nil || strings.Contains(got, "a-2") != c.old {
			t.Errorf("%s: %q, %v", what, got, err)
		}
	}
}
