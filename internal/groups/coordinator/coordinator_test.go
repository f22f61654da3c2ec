package coordinator

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// The members of a stable consumer group do not notice a new coordinator, and heartbeats
// write nothing.
func TestMembersDoNotNoticeANewCoordinator(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := w.consumer(""), w.consumer("")
		start := time.Now()
		w.settle(a, b)
		if took := time.Since(start); took < testSettings.InitialDelay || took > 3*testSettings.InitialDelay {
			t.Errorf("the first generation began after %v", took)
		}
		written := w.written()
		for range 3 {
			w.failOver()
			for range 4 {
				advanceClock(9 * time.Second)
				if x, y := a.heartbeat(), b.heartbeat(); x != 0 || y != 0 {
					t.Fatalf("heartbeats: codes %d and %d", x, y)
				}
			}
			for _, m := range []*consumer{a, b} { // as if the member had missed the response
				m.sync()
				if m.synced() != 0 || m.has != "for "+m.id {
					t.Errorf("SyncGroup at the next coordinator: %q", m.has)
				}
			}
		}
		if w.written() != written {
			t.Errorf("%d entries were written for heartbeats", w.written()-written)
		}
		if code := a.commit(7); code != 0 {
			t.Errorf("a commit: code %d", code)
		}
	})
}

// The members sync again in the same generation.
func TestFailoverInCompletingRebalance(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := w.consumer(""), w.consumer("")
		a.joinWithNewID()
		b.joinWithNewID()
		a.joined()
		b.joined()
		w.holdLog()
		a.sync()
		b.sync()
		if code := a.heartbeat(); code != 0 {
			t.Errorf("a heartbeat: code %d", code)
		}
		w.failOver()
		if x, y := a.synced(), b.synced(); x != kerr.NotCoordinator.Code || y != kerr.NotCoordinator.Code {
			t.Errorf("who waited heard codes %d and %d", x, y)
		}
		a.sync()
		b.sync()
		if x, y := a.synced(), b.synced(); x != 0 || y != 0 || a.generation != 1 || a.has == "" || b.has == "" {
			t.Errorf("at the next coordinator: codes %d and %d, %q and %q", x, y, a.has, b.has)
		}
	})
}

// The log holds proposals back, and no member gets a response.
func TestResponsesWaitForTheCommit(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := w.consumer("")
		w.holdLog()
		a.joinWithNewID()
		advanceClock(testSettings.InitialDelay + time.Second)
		if len(a.joins) > 0 {
			t.Fatal("the generation was told")
		}
		w.release()
		if code := a.joined(); code != 0 {
			t.Fatalf("code %d", code)
		}
		w.holdLog()
		a.sync()
		advanceClock(time.Second)
		if len(a.syncs) > 0 {
			t.Fatal("the assignment was told")
		}
		w.release()
		if code := a.synced(); code != 0 {
			t.Errorf("code %d", code)
		}
	})
}

// The other members rebalance without the dead member, and none of its state remains.
func TestMemberDies(t *testing.T) {
	for name, lose := range map[string]func(w *fixture, lost, other *consumer){
		"its session ends": func(_ *fixture, lost, other *consumer) {
			for range 3 {
				advanceClock(4 * time.Second)
				other.heartbeat()
			}
			if code := lost.heartbeat(); code != kerr.UnknownMemberID.Code {
				t.Errorf("the lost member's heartbeat: code %d", code)
			}
		},
		"it leaves": func(w *fixture, lost, _ *consumer) {
			if code := w.leave(lost); code != 0 {
				t.Errorf("LeaveGroup: code %d", code)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(w *fixture) {
				a, b := w.consumer(""), w.consumer("")
				w.settle(a, b)
				lose(w, a, b)
				if code := b.heartbeat(); code != kerr.RebalanceInProgress.Code {
					t.Fatalf("the other's heartbeat: code %d", code)
				}
				if code := b.commit(5); code != 0 {
					t.Errorf("its commit before it joins: code %d", code)
				}
				w.settle(b)
				if b.generation != 2 || w.state() != "Stable "+b.id {
					t.Errorf("generation %d, %s", b.generation, w.state())
				}
				w.leave(b)
				synctest.Wait()
				if w.state() != "Empty" {
					t.Errorf("%s", w.state())
				}
				w.failOver()
				if w.state() != "Empty" {
					t.Errorf("at the next coordinator: %s", w.state())
				}
			})
		})
	}
}

// A member that sends heartbeats but no SyncGroup does not block the group for ever.
func TestMemberNeverSyncs(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := w.consumer(""), w.consumer("")
		for _, m := range []*consumer{a, b} {
			m.joinWithNewID()
		}
		a.joined()
		b.joined()
		if a.told.LeaderID == b.id {
			a, b = b, a
		}
		b.sync()
		advanceClock(time.Second)
		for ; len(b.syncs) == 0; advanceClock(3 * time.Second) {
			if code := a.heartbeat(); code != 0 {
				t.Fatalf("its heartbeat: code %d", code)
			}
		}
		if code := b.synced(); code != kerr.RebalanceInProgress.Code {
			t.Fatalf("the other heard code %d", code)
		}
		w.settle(b)
		if w.state() != "Stable "+b.id {
			t.Errorf("%s", w.state())
		}
	})
}

// A restarted static member gets its assignment at once, also from the next coordinator, and causes no rebalance.
func TestStaticMemberReturns(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := w.consumer("a"), w.consumer("b")
		w.settle(a, b)
		for _, old := range []*consumer{a, b} {
			next := w.consumer(*old.instance)
			next.join()
			if code := next.joined(); code != 0 || next.generation != 1 || next.id == old.id {
				t.Fatalf("code %d, generation %d", code, next.generation)
			}
			if lead := next.told.LeaderID == next.id; lead != next.told.SkipAssignment {
				t.Error("the assigning member was not told that there is nothing to assign")
			}
			w.failOver()
			next.told.Members = nil
			next.sync()
			if next.synced() != 0 || next.has != "for "+old.id {
				t.Errorf("its assignment is %q", next.has)
			}
			if code := old.heartbeat(); code != kerr.FencedInstanceID.Code {
				t.Errorf("the old process: code %d", code)
			}
		}
	})
}

// New members beyond the limit are refused, and the existing ones stay.
func TestGroupIsFull(t *testing.T) {
	withFixture(t, func(w *fixture) {
		all := []*consumer{w.consumer(""), w.consumer(""), w.consumer("")}
		w.settle(all...)
		late := w.consumer("")
		late.joinWithNewID()
		if late.told.ErrorCode != kerr.GroupMaxSizeReached.Code {
			t.Errorf("code %d", late.told.ErrorCode)
		}
		if code := all[0].heartbeat(); code != 0 {
			t.Errorf("a member inside: code %d", code)
		}
	})
}

// If the outcome of a proposal is unknown, all waiting members look for another
// coordinator, and this one ends.
func TestProposalFails(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := w.consumer(""), w.consumer("")
		w.holdLog()
		a.joinWithNewID()
		b.joinWithNewID()
		advanceClock(time.Minute)
		w.mu.Lock()
		w.term++
		w.mu.Unlock()
		w.release()
		if x, y := a.joined(), b.joined(); x != kerr.NotCoordinator.Code || y != kerr.NotCoordinator.Code {
			t.Errorf("codes %d and %d", x, y)
		}
		<-w.coordinator().Ended()
		if code := a.heartbeat(); code != kerr.NotCoordinator.Code {
			t.Errorf("a heartbeat: code %d", code)
		}
	})
}

// The offsets of a topic that the consumer group no longer reads expire, except newer
// commits.
func TestUnsubscribedOffsetsExpire(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "archive", Partitions: 2, Groups: 1}))
		a := w.consumer("")
		w.settle(a)
		read, unread, again := fsm.TP{Topic: 1}, fsm.TP{Topic: 2}, fsm.TP{Topic: 2, Partition: 1}
		w.mu.Lock()
		w.catalog.Catalog.Consumers.Groups["g"].Offsets = map[fsm.TP]consumers.CommittedOffset{read: {CommitMs: 1}, unread: {CommitMs: 1}, again: {CommitMs: 10}}
		w.mu.Unlock()
		w.coordinator().Expire("g", []TopicPartitions{{"orders", []fsm.TP{read}}, {"archive", []fsm.TP{unread, again}}}, 10)
		got := (&testLog{w, w.term}).Committed("g")
		if _, kept := got[unread]; kept || len(got) != 2 {
			t.Errorf("left are %v", got)
		}
	})
}

// A response must not change while it is being sent, even if the group changes.
func TestResponsesAreNotModified(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := w.consumer("")
		a.protocols = []string{"range", "roundrobin"}
		w.settle(a)
		told := a.told
		a.protocols = []string{"roundrobin"}
		w.settle(a)
		if was, is := *told.Protocol, *a.told.Protocol; was != "range" || is != "roundrobin" {
			t.Errorf("the first answer says %q, the second %q", was, is)
		}
	})
}

func TestExpiredMemberIsLogged(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := w.consumer("")
		w.settle(a)
		advanceClock(time.Minute)
		w.coordinator().Close()
		if got := w.logged.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, a.id) || !strings.Contains(got, sessionExpired) {
			t.Errorf("the log: %q", got)
		}
	})
}

// A member that names a protocol twice does not keep others out.
func TestProtocolNamedTwice(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := w.consumer(""), w.consumer("")
		a.protocols = []string{"sticky", "sticky", "range", "range"}
		w.settle(a, b)
		if got := *b.told.Protocol; got != "range" {
			t.Errorf("the protocol is %q, which only one member has", got)
		}
	})
}
