package repair

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/codec"
)

// memReplicas stands in for the table in bindings.db.
type memReplicas map[fsm.TP]bool

func (m memReplicas) Get(tp fsm.TP) (independent, found bool) {
	independent, found = m[tp]
	return independent, found
}

func (m memReplicas) PutTogether(tp fsm.TP, independent bool) error {
	m[tp] = independent
	return nil
}

type memConflicts map[fsm.TP]StoredConflict

func (m memConflicts) Get(tp fsm.TP) (StoredConflict, bool) {
	c, found := m[tp]
	return c, found
}

func (m memConflicts) Put(tp fsm.TP, c StoredConflict) error {
	m[tp] = c
	return nil
}

func (m memConflicts) Delete(tps ...fsm.TP) error {
	for _, tp := range tps {
		delete(m, tp)
	}
	return nil
}

func newTrustStore() TrustStore { return TrustStore{make(memReplicas), make(memConflicts)} }

func compareKeys(t *testing.T, here, there keyLog, limit int) (*KeyDifference, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()

	found, err := newKeyComparison(here, there, newTestIndex(t, limit)).differences(ctx)
	return found.first(), err
}

// respondTrust plays serveTrust. A node without a trust report is of an older release.
func (p *memPeers) respondTrust(node int32, payload []byte) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	r, known := p.peerTrusts[node]
	if !known {
		return nil, errCopyMessage
	}
	if payload[trustRequestLen-1] == 1 {
		r.disputed = true
		p.peerTrusts[node] = r
	}
	return binary.BigEndian.AppendUint64([]byte{byte(r.weight), codec.Flag(r.disputed)}, r.period), nil
}

// replicaOf is a replica in a test: the offsets that it has lost, and its weight.
type replicaOf struct {
	lost   []int64
	weight int
}

// The committed log of the tests below. Every broker has cleaned it, so the gap at 6 could have been any key's tombstone.
//
//	offset  0  1  2     3     4      5  6  7
//	key     a  b  gone  kept  -gone  b  c  c
const (
	onlyValue  = 3 // of the key kept
	tombstone  = 4
	newerValue = 5
)

// newVoters returns a world in which the local broker has the first replica, and the nodes from 2 on have the others. A replica
// that has lost a record still has what that record replaced.
func newVoters(t *testing.T, replicas ...replicaOf) *keyedWorld {
	w := &keyedWorld{copyWorld: newCopyWorld(t, true)}
	for _, key := range []string{"a", "b", "gone", "kept", "-gone", "b", "c", "c"} {
		w.put(key)
	}

	var others []int32
	for i, r := range replicas {
		log := w.local
		if i == 0 {
			log.become(w.full, w.full.end)
			w.setWeight(r.weight)
		} else {
			node := int32(i + 1)
			log, others = w.peer(node), append(others, node)
			w.peers.peerTrusts[node] = trustReport{weight: r.weight, period: 1}
		}

		cleaned := map[int64]bool{1: !slices.Contains(r.lost, newerValue), 2: !slices.Contains(r.lost, tombstone), tombstone: true, 6: true}
		log.compact(t, w.rng, func(offset int64) bool { return !cleaned[offset] && !slices.Contains(r.lost, offset) })
	}

	w.c.cfg.Others = func(fsm.TP) ([]int32, bool) { return others, true }
	return w
}

// setWeight takes the local replica through what gives it a weight.
func (w *keyedWorld) setWeight(weight int) {
	s := w.p.Trust()
	err := s.MarkCopied()
	if weight >= weightIndependent {
		err = errors.Join(err, s.confirm(s.report().period))
	}
	if weight == weightIndependent {
		err = errors.Join(err, s.Connected(false))
	}

	if err != nil || s.report().weight != weight {
		w.t.Fatalf("weight %d, want %d: %v", s.report().weight, weight, err)
	}
}

// scrubKeys runs the scrub of keys until the test ends.
func (w *keyedWorld) scrubKeys() *Scrubber {
	host := pacedHost{p: w.p, rounds: make(chan struct{}, 1)}
	s := NewScrubber(host, ScrubConfig{Broker: w.local, Interval: time.Hour}, hclog.NewNullLogger())
	go s.RunKeys(w.t.Context(), w.c)
	oneRound(s)
	return s
}

// pacedHost orders the test's changes of the fakes before the next round, which the clock alone does not.
type pacedHost struct {
	onePartition
	rounds chan struct{}
}

func (h pacedHost) Partitions() []ScrubTarget {
	select {
	case <-h.rounds:
	default:
	}

	return h.onePartition.Partitions()
}

func oneRound(s *Scrubber) {
	s.host.(pacedHost).rounds <- struct{}{}
	<-time.After(s.pace() + s.pace()/2)
	synctest.Wait()
}

// outcome is the cause of a quarantine, "lacks" or "has more" for a conflict, and otherwise the replica's weight.
func (w *keyedWorld) outcome() string {
	switch conflict, open := w.p.Trust().Conflict(); {
	case len(w.p.findings) > 0:
		return string(CauseOf(w.p.findings[0]))
	case conflict.MissingLocally:
		return "lacks"
	case open:
		return "has more"
	}
	return fmt.Sprint("weight ", w.p.Trust().report().weight)
}

func TestWhoIsRightAboutAKey(t *testing.T) {
	const none, independent, confirmed = weightNone, weightIndependent, weightConfirmed
	value, deletion, update := []int64{onlyValue}, []int64{tombstone}, []int64{newerValue}

	for name, c := range map[string]struct {
		replicas []replicaOf
		want     string
	}{
		"a hole and its copy do not outvote":    {[]replicaOf{{nil, independent}, {value, independent}, {value, none}}, "has more"},
		"nor do replicas of unknown origin":     {[]replicaOf{{nil, none}, {value, none}, {value, none}}, "has more"},
		"nor two that differ from each other":   {[]replicaOf{{nil, independent}, {value, independent}, {[]int64{0}, independent}}, "has more"},
		"nor two that are known to be wrong":    {[]replicaOf{{nil, independent}, {update, confirmed}, {update, confirmed}}, "has more"},
		"nor one that has restarted, alone":     {[]replicaOf{{nil, none}, {value, independent}}, "has more"},
		"nor one of the same weight":            {[]replicaOf{{nil, confirmed}, {value, confirmed}}, "has more"},
		"a peer that agrees adds its weight":    {[]replicaOf{{nil, none}, {nil, confirmed}, {value, confirmed}}, "has more"},
		"a difference is put to every peer":     {[]replicaOf{{nil, independent}, {value, confirmed}, {nil, confirmed}}, "has more"},
		"two independent replicas outvote":      {[]replicaOf{{value, independent}, {nil, independent}, {nil, independent}}, "divergent"},
		"also one that has a deleted key":       {[]replicaOf{{deletion, independent}, {nil, independent}, {nil, independent}}, "divergent"},
		"a broker that kept running outvotes":   {[]replicaOf{{value, independent}, {nil, confirmed}}, "divergent"},
		"and is not outvoted":                   {[]replicaOf{{nil, confirmed}, {deletion, independent}}, "lacks"},
		"a copy that is outvoted is outdated":   {[]replicaOf{{value, none}, {value, independent}, {nil, confirmed}}, "outdated"},
		"two restarted brokers cannot tell":     {[]replicaOf{{value, independent}, {nil, independent}}, "lacks"},
		"an older value needs no vote":          {[]replicaOf{{update, confirmed}, {nil, none}}, "divergent"},
		"all agree":                             {[]replicaOf{{nil, none}, {nil, none}, {nil, none}}, "weight 2"},
		"a confirmed replica agrees":            {[]replicaOf{{nil, independent}, {nil, confirmed}, {value, none}}, "weight 2"},
		"two that have restarted ask the third": {[]replicaOf{{value, independent}, {value, independent}, {nil, independent}}, "lacks"},
		"a copy is not confirmed by its source": {[]replicaOf{{value, none}, {value, confirmed}, {nil, independent}}, "lacks"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newVoters(t, c.replicas...)
				w.scrubKeys()
				if got := w.outcome(); got != c.want {
					t.Errorf("%s, want %s; %q", got, c.want, w.p.findings)
				}
			})
		})
	}
}

// Without a gap above the value there was no tombstone, whatever the weights are.
func TestHoleInALogThatWasNeverCleaned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newVoters(t, replicaOf{nil, weightConfirmed}, replicaOf{nil, weightNone})
		w.peers.logs[2].become(w.full, w.full.end)
		w.local.become(w.full, w.full.end)
		w.local.compact(t, w.rng, func(offset int64) bool { return offset != onlyValue })

		w.scrubKeys()
		if got := w.outcome(); got != "divergent" {
			t.Error(got)
		}
	})
}

func TestReplicasThatAreAllWrongStayServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newVoters(t, replicaOf{[]int64{newerValue}, weightIndependent}, replicaOf{[]int64{7}, weightConfirmed})
		w.put("other")
		w.local.become(w.full, w.full.end)
		w.local.compact(t, w.rng, func(offset int64) bool { return offset != newerValue })
		w.peers.logs[2].become(w.full, w.full.end)
		w.peers.logs[2].compact(t, w.rng, func(offset int64) bool { return offset != 7 })

		w.scrubKeys()
		if got := w.outcome(); got != "lacks" {
			t.Error(got)
		}
	})
}

func TestCopyIsNoWitnessWhileAReplicaIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newVoters(t, replicaOf{nil, weightNone}, replicaOf{nil, weightConfirmed}, replicaOf{nil, weightIndependent})
		w.peers.order = []int32{2}
		s := w.scrubKeys()
		if got := w.outcome(); got != "weight 0" {
			t.Fatalf("beside one peer: %s", got)
		}

		calls := w.peers.calls[2]
		oneRound(s)
		if w.peers.calls[2] != calls {
			t.Error("the peer's log is read again")
		}

		w.peers.order = []int32{2, 3}
		oneRound(s)
		if w.outcome() != "weight 2" || w.peers.calls[2] != calls {
			t.Errorf("beside both: %s, after %d more reads of the first", w.outcome(), w.peers.calls[2]-calls)
		}
	})
}

func TestKeysAreComparedAgainWhenThereIsAReason(t *testing.T) {
	reasons := map[string]func(*ReplicaTrust) error{
		"":                         func(*ReplicaTrust) error { return nil },
		"the broker has restarted": func(s *ReplicaTrust) error { return s.Connected(false) },
		"something was copied":     (*ReplicaTrust).MarkCopied,
		"a peer has found a difference": func(s *ReplicaTrust) error {
			s.recordMismatch()
			return nil
		},
	}

	for name, reason := range reasons {
		synctest.Test(t, func(t *testing.T) {
			w := newVoters(t, replicaOf{nil, weightIndependent}, replicaOf{nil, weightConfirmed}, replicaOf{nil, weightConfirmed})
			s := w.scrubKeys()

			w.local.compact(t, w.rng, func(offset int64) bool { return offset != onlyValue })
			if err := reason(w.p.Trust()); err != nil {
				t.Fatal(err)
			}
			oneRound(s)
			if (len(w.p.findings) > 0) != (name != "") {
				t.Errorf("%q: %q", name, w.p.findings)
			}
		})
	}
}

func TestConflictIsToldAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newVoters(t, replicaOf{nil, weightIndependent}, replicaOf{[]int64{onlyValue}, weightIndependent})
		s := w.scrubKeys()
		want := KeyConflict{Topic: "copied", TopicID: copyTP.Topic, Partition: copyTP.Partition, Node: 2, KeyDifference: KeyDifference{onlyValue, -1}}
		if got, _ := w.p.Trust().Conflict(); got.KeyConflict != want || !w.peers.peerTrusts[2].disputed {
			t.Fatalf("%+v, and the peer has %+v", got, w.peers.peerTrusts[2])
		}

		calls := w.peers.calls[2]
		oneRound(s)
		if w.peers.calls[2] != calls || w.outcome() != "has more" {
			t.Errorf("%s, after %d more reads", w.outcome(), w.peers.calls[2]-calls)
		}

		w.peers.order = nil
		oneRound(s)
		if w.outcome() != "has more" {
			t.Errorf("while the peer is down: %s", w.outcome())
		}

		w.peers.order = []int32{2}
		w.peers.logs[2].become(w.local, w.local.end)
		w.peers.peerTrusts[2] = trustReport{period: 2, disputed: true}
		oneRound(s)
		if w.outcome() != "weight 2" || !w.p.Trust().report().trusted() {
			t.Errorf("after the peer's rebuild: %s", w.outcome())
		}
	})
}

func TestConflictEndsWithThePeersMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newVoters(t, replicaOf{[]int64{onlyValue}, weightIndependent}, replicaOf{nil, weightIndependent})
		s := w.scrubKeys()

		w.peers.order = nil
		oneRound(s)
		if w.outcome() != "lacks" {
			t.Fatalf("while the peer is down: %s", w.outcome())
		}

		w.c.cfg.Others = func(fsm.TP) ([]int32, bool) { return nil, true }
		oneRound(s)
		if w.outcome() != "weight 2" {
			t.Errorf("after its removal: %s", w.outcome())
		}
	})
}

func TestPeerThatLagsConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newVoters(t, replicaOf{[]int64{onlyValue}, weightIndependent}, replicaOf{nil, weightConfirmed})
		w.peers.logs[2].become(w.full, 1)
		s := w.scrubKeys()
		if w.outcome() != "weight 1" {
			t.Fatalf("while the peer lags: %s", w.outcome())
		}

		w.peers.logs[2].become(w.full, w.full.end)
		oneRound(s)
		if w.outcome() != "divergent" {
			t.Errorf("when it has caught up: %s", w.outcome())
		}
	})
}

func TestCopyIsNotProvedByAPeerThatLags(t *testing.T) {
	w := missTombstone(t)
	w.peer(3).become(w.full, 2)

	if err := w.c.ProveKeys(t.Context(), w.p); err == nil {
		t.Error("a deleted key is served")
	}
}

func TestOperatorDecidesAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hole := []int64{onlyValue}
		w := newVoters(t, replicaOf{hole, weightIndependent}, replicaOf{hole, weightNone}, replicaOf{nil, weightIndependent})
		w.scrubKeys()

		w.peers.order = []int32{2}
		if w.c.ResolveAgainstLocal(w.p) {
			t.Fatal("the replica is given up, although the one that differs is not served")
		}

		w.peers.order = []int32{2, 3}
		if !w.c.ResolveAgainstLocal(w.p) || len(w.p.findings) != 1 {
			t.Fatalf("quarantines: %q", w.p.findings)
		}

		w.local.empty()
		if err := w.fill(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.same(w.peers.logs[3])
	})
}

func TestCopyIsComparedWithMoreThanItsSource(t *testing.T) {
	w := newVoters(t, replicaOf{}, replicaOf{[]int64{onlyValue}, weightIndependent}, replicaOf{nil, weightConfirmed})
	copyAndProve := func() error {
		w.local.empty()
		return errors.Join(w.fill(t.Context()), w.c.ProveKeys(t.Context(), w.p))
	}

	if err := copyAndProve(); err == nil || !strings.Contains(err.Error(), "outdated: offset 3: a key has no value on this broker") {
		t.Fatalf("a copy of a hole: %v", err)
	}
	if err := copyAndProve(); err != nil {
		t.Fatalf("the next copy: %v", err)
	}
	w.same(w.peers.logs[3])
}

func TestTrustOutlastsARestartButNoCopy(t *testing.T) {
	stored := newTrustStore()
	restarted := func() int { return NewReplicaTrust(copyTP, stored).report().weight }

	s := NewReplicaTrust(copyTP, stored)
	period := s.report().period
	if err := errors.Join(s.Connected(false), s.confirm(period)); err != nil || s.report().weight != weightNone {
		t.Errorf("a comparison from before the broker's restart counts: %v", err)
	}
	if err := s.confirm(s.report().period); err != nil || restarted() != weightIndependent {
		t.Errorf("a confirmed replica restarts with weight %d: %v", restarted(), err)
	}
	if err := s.MarkCopied(); err != nil || restarted() != weightNone {
		t.Errorf("a copy restarts with weight %d: %v", restarted(), err)
	}

	// Segment files are loaded into an empty log.
	err := errors.Join(s.confirm(s.report().period), s.Connected(true))
	if err != nil || s.report().weight != weightConfirmed || restarted() != weightNone {
		t.Errorf("an empty log has weight %d, and restarts with %d: %v", s.report().weight, restarted(), err)
	}
}

func FuzzTrustMessages(f *testing.F) {
	f.Add(append([]byte{trustVersion}, make([]byte, trustRequestLen-1)...))
	f.Add(make([]byte, trustResponseLen))

	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeTrust(b); err == nil && r.weight > weightConfirmed {
			t.Errorf("%x has weight %d", b, r.weight)
		}

		response, err := serveTrust(b, func(fsm.TP) KeySource { return nil })
		if r, malformed := decodeTrust(response); err == nil && (malformed != nil || r != trustReport{}) {
			t.Errorf("an unknown partition has %+v: %v", r, malformed)
		}
	})
}
