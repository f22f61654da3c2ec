package apply

import (
	"errors"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/testkit/testdir"
)

// ofNode is the id of a node's copy with one partition, on a broker without topic ids.
func ofNode(node int32, end int64) []string {
	return []string{foreigntopics.CopyID(node, [16]byte{}, []int64{end})}
}

// Without topic ids, a copy counts as a source's or as given up only on the node that was asked.
// A copy that was given up must also be as it was then.
func TestCopiesWithoutIDsAreToldApart(t *testing.T) {
	for name, a := range map[string]fsm.Adopted{
		"another node holds as many records": {Sources: ofNode(2, 4)},
		"another node's copy was given up":   {Sources: ofNode(2, 4), Discard: ofNode(3, 4)},
		"it has grown since it was given up": {Sources: ofNode(2, 4), Discard: ofNode(1, 3)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithoutIDs(t)
			w.foreignTopic("old", 4)
			a.Partitions = w.survey("old").Partitions
			w.openAdopted("old", &a)
			w.wantQuarantine(adoptedTP, "a copy of its own")
			if n := len(w.local.brokerLog(t, "old", 0)); n != 4 {
				t.Errorf("the broker holds %d batches, had 4", n)
			}
		})
	}
}

// A copy that was kept aside stays so if it comes back after the node has made a new one.
func TestCopyKeptAsideComesBack(t *testing.T) {
	w := newWorldWithoutIDs(t)
	w.foreignTopic("old", 4)
	s := w.survey("old")
	restore := w.broker.saved()
	if err := w.local.DeleteTopic(t.Context(), "old"); err != nil {
		t.Fatal(err)
	}
	w.openAdopted("old", &fsm.Adopted{Sources: ofNode(2, 4), Partitions: s.Partitions})
	w.awaitCopying()
	second := fsm.TP{Topic: 1, Partition: 1} // the old copy has no such partition, and must not get it
	w.level++
	w.groups[second] = 1
	w.commit(1, fsm.Control(fsm.KindOpenAdopted, fsm.Open{CatalogIndex: w.level, Topic: 1, Name: "old", Total: 2,
		Partitions: []int32{1}, Revision: 1, Adopted: &fsm.Adopted{Sources: ofNode(2, 4), Partitions: s.Partitions}}))
	w.broker.stop()
	restore()
	w.broker.start()
	w.restart() // the weak broker's front keeps idle connections open
	w.wantQuarantine(adoptedTP, "a copy of its own")
	w.wantQuarantine(second, "a copy of its own")
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); !errors.Is(err, topics.ErrNotOurs) {
		t.Errorf("a rebuild without force: %v, want %v", err, topics.ErrNotOurs)
	}
}

// A node that lost its data_dir finds the copy that replaced a discarded one, with the same log end.
func TestCopyThatReplacedADiscardedOneIsKept(t *testing.T) {
	w := newWorldWithoutIDs(t)
	w.open(1, 1, "old", 0)
	w.send(adoptedTP, 3)
	w.settled()
	end := w.end(adoptedTP)
	w.stop()
	w.cfg.DataDir = testdir.InMemory(t)
	w.group(1)
	w.start()
	w.openAdopted("old", &fsm.Adopted{Sources: ofNode(2, end), Discard: ofNode(1, end), Partitions: w.survey("old").Partitions})
	w.wantQuarantine(adoptedTP, "a copy of its own")
}

func TestDeletedTopicComesBack(t *testing.T) {
	w := newWorldWithoutIDs(t)
	w.foreignTopic("other", 1)
	w.open(1, 1, "gone", 0)
	w.send(adoptedTP, 3)
	w.settled()
	restore := w.broker.saved()
	w.closeTopic(1, 1)
	w.await("the topic is deleted", func() bool {
		b, _ := w.applier.topics.Binding(1)
		return b.Gone
	})
	w.broker.stop()
	restore()
	w.broker.start()
	w.restart()
	var f []foreigntopics.ForeignTopic
	w.await("the broker lists its topics", func() bool {
		f, _ = foreigntopics.New(1, w.applier.topics, w.local).Foreign(t.Context())
		return len(f) == 2
	})
	if !f[0].Deleted || f[1].Deleted {
		t.Errorf("foreign topics: %+v, want only the first marked as deleted", f)
	}
}
