package filter

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The leader of term 3 has committed its own entry 2, and node 1 has another one from term 2.
func followerCommitsOnlyWhatIsProven(r *rig) error {
	r.start(three)
	if !r.peers[2].appends(2, first, 1, 1) || !r.peers[3].appends(3, first, 0, 2) {
		r.t.Fatal("a request is rejected")
	}
	pass(timeout / 10)

	if applied := r.fsm.Logs(); len(applied) > 0 {
		return fmt.Errorf("the follower has applied the entry %q", applied[0])
	}
	return nil
}

// The library fixes a request's last index before its backoff, and reads the commit index after it.
func leaderClaimsOnlyWhatItProves(r *rig) error {
	r.lead(three)
	var failures atomic.Int32
	r.peers[3].disturbWith(func(req any) error {
		if isHeartbeat(req.(*raft.AppendEntriesRequest)) {
			return nil
		}
		failures.Add(1)
		return errors.New("lost")
	})
	if !within(10*timeout, func() bool { return failures.Load() >= 9 }) {
		r.t.Fatal("the leader does not repeat its request")
	}
	pass(timeout / 5)
	r.must(r.raft.Apply([]byte("command"), 0).Error())
	pass(3 * timeout)

	for _, a := range take[raft.AppendEntriesRequest](r.peers[3]) {
		if a.LeaderCommitIndex > a.PrevLogEntry+uint64(len(a.Entries)) {
			return fmt.Errorf("a request with %d entries after %d has the commit index %d", len(a.Entries), a.PrevLogEntry, a.LeaderCommitIndex)
		}
	}
	return nil
}

func deposedLeaderFallsSilent(r *rig) error {
	r.peers[2].hangAtEntries()
	r.lead(three)
	if !r.peers[3].beats(3) {
		r.t.Fatal("the leader is not deposed")
	}
	pass(timeout / 10)

	take[raft.AppendEntriesRequest](r.peers[2])
	pass(timeout / 2)
	if n := len(take[raft.AppendEntriesRequest](r.peers[2])); n > 0 {
		return fmt.Errorf("the deposed leader has sent %d requests", n)
	}
	return nil
}

func serverGetsItsRemovalWhenCommitted(r *rig) error {
	r.lead([]int32{1, 2, 3, 4})
	r.peers[3].hangAtEntries()
	release := r.peers[2].hangAtEntries()
	r.raft.RemoveServer("4", 0, 0)
	return getsEntryAfterRelease(r.peers[4], raft.LogConfiguration, release)
}

func learnerWaitsForTheFirstCommit(r *rig) error {
	r.peers[3].hangAtEntries()
	release := r.peers[2].hangAtEntries()
	r.lead(three, 4)
	return getsEntryAfterRelease(r.peers[4], raft.LogNoop, release)
}

func getsEntryAfterRelease(p *peer, kind raft.LogType, release func()) error {
	pass(timeout)
	if p.gotEntry(kind) {
		return errors.New("a server that cannot start an election is the only follower that has the entry")
	}

	release()
	pass(timeout / 2)
	if !p.gotEntry(kind) {
		return errors.New("the server does not get the committed entry")
	}
	return nil
}

func matchIndexIsReported(r *rig) error {
	r.lead([]int32{1, 2})
	applied := r.raft.Apply([]byte("command"), 0)
	r.must(applied.Error())
	pass(timeout)

	if got := r.matched.Load(); got != applied.Index() {
		return fmt.Errorf("the match index is %d, and the follower has entry %d", got, applied.Index())
	}
	return nil
}

// Of two absences that differ by five seconds, at least one ends early in one of the library's backoffs of ten seconds.
func returningFollowerGetsEntriesAtOnce(r *rig) error {
	r.lead(three)
	for _, dialFailures := range []time.Duration{3 * time.Minute, 3*time.Minute + 5*time.Second} {
		r.must(r.peers[3].wire.Close())
		r.must(r.raft.Apply([]byte("command"), 0).Error())
		pass(dialFailures)

		take[raft.AppendEntriesRequest](r.peers[3])
		r.peers[3].open()
		if !within(timeout, func() bool { return r.peers[3].gotEntry(raft.LogCommand) }) {
			return fmt.Errorf("after an absence of %s the follower gets no entry for %s", dialFailures, timeout)
		}
		pass(timeout)
	}
	return nil
}

// installs sends a snapshot of an empty state machine, and reports whether node 1 accepts it.
func (p *peer) installs(term uint64, last position) bool { return p.installsSlowly(term, last, 0) }

// installsSlowly pauses in the middle of the snapshot.
func (p *peer) installsSlowly(term uint64, last position, pause time.Duration) bool {
	const emptyList, half = 0x90, 32 << 10
	data, sender := io.Pipe()
	defer data.Close()
	go func() {
		for range 2 {
			_, _ = sender.Write(bytes.Repeat([]byte{emptyList}, half))
			pass(pause)
		}
	}()

	req := &raft.InstallSnapshotRequest{RPCHeader: p.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: term,
		LastLogIndex: last.index, LastLogTerm: last.term, Size: 2 * half,
		Configuration: raft.EncodeConfiguration(configurationOf(three, nil)), ConfigurationIndex: 1}
	resp, err := ask[raft.InstallSnapshotResponse](p, req, data)
	return err == nil && resp.Success
}

// Each late request fitted the log when its leader sent it.
func TestNoEntriesBelowASnapshot(t *testing.T) {
	for name, after := range map[string]position{"after the snapshot before": {4, 3}, "from the start": {}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "")
			r.start(three)
			p := r.peers[3]
			if !p.installs(3, position{4, 3}) {
				t.Fatal("the first snapshot is rejected")
			}
			go p.installsSlowly(3, position{20, 3}, timeout/4)
			pass(timeout / 10)

			accepted := p.appends(3, after, 2, 2)
			if last, _ := r.store.LastIndex(); accepted || last != 0 || r.raft.AppliedIndex() != 20 {
				t.Errorf("%s: the log ends at %d, and the state machine at %d", name, last, r.raft.AppliedIndex())
			}
			pass(timeout / 2)
		})
	}
}

func snapshotTakesNoEntriesAway(r *rig) error {
	r.start(three)
	if !r.peers[2].appends(2, first, 4, 1) || !r.peers[2].installs(2, position{3, 2}) {
		r.t.Fatal("a request is rejected")
	}

	if err := r.store.GetLog(5, new(raft.Log)); err != nil {
		return fmt.Errorf("the acknowledged entry 5: %w", err)
	}
	return nil
}

func TestSnapshotThatContradictsAnAppliedEntryReachesRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.start(three)
		if !r.peers[2].appends(2, first, 4, 5) || !r.peers[3].installs(3, position{3, 3}) {
			t.Fatal("a request is rejected")
		}
		if applied := r.raft.AppliedIndex(); applied != 3 {
			t.Errorf("the state machine is at index %d, and not at the snapshot's", applied)
		}
	})
}

// entriesFollowASnapshot gives node 1 some entries of a deposed leader, and then a snapshot that ends at index 4.
func entriesFollowASnapshot(stale int) scenario {
	return func(r *rig) error {
		r.start(three)
		snapshot := position{4, 3}
		if !r.peers[2].appends(2, first, stale, 1) || !r.peers[3].installs(3, snapshot) {
			r.t.Fatal("a request is rejected")
		}
		if r.peers[3].appends(3, position{5, 3}, 1, 4) {
			r.t.Fatal("an entry is accepted after a gap")
		}

		if !r.peers[3].appends(3, snapshot, 0, 4) || !r.peers[3].appends(3, snapshot, 1, 4) || !r.peers[3].appends(3, position{5, 3}, 1, 6) {
			return errors.New("the entries after the snapshot are rejected")
		}
		pass(timeout / 10)
		if applied := fmt.Sprintf("%q", r.fsm.Logs()); applied != `["of term 3" "of term 3"]` || r.raft.LastIndex() != 6 {
			return fmt.Errorf("the log ends at %d, and the state machine has %s", r.raft.LastIndex(), applied)
		}
		return nil
	}
}
