package apply

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/stale"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/samples"
)

// openTransaction returns a world whose broker has three plain batches, and one of transaction 1.
func openTransaction(t *testing.T, edit func(*world, *Config)) *world {
	w := newPlayedWorld(t, edit)
	w.open(1, 1, "a", 0, 1)
	w.send(tpA, 3)
	w.write(1, 0)
	w.settled()
	return w
}

// write commits the nth batch of a transaction to tpA.
func (w *world) write(number uint64, nth int32) {
	w.t.Helper()
	if r := w.commit(1, samples.InTransaction(w.t, tpA, number, nth))[0]; r.Verdict != fsm.Appended {
		w.t.Fatalf("transaction %d: %+v", number, r)
	}
}

func (w *world) endTransaction(number uint64) fsm.Result {
	return w.commit(1, samples.End(number, partlog.Commit, tpA))[0]
}

func (w *world) wantAttempts(want ...int) {
	w.t.Helper()
	if got := w.played.attempts(); !slices.Equal(got, want) {
		w.t.Errorf("attempts %v, want %v", got, want)
	}
}

// offlineFor waits until tpA is offline for a reason with these words.
func (w *world) offlineFor(words string) {
	w.t.Helper()
	w.await("trouble with "+words, func() bool {
		return slices.ContainsFunc(w.applier.Status(1).Offline, func(p PartitionStatus) bool {
			return p.Partition == tpA.Partition && strings.Contains(p.Reason, words)
		})
	})
}

// Whenever a marker of a lost connection lands, the broker has one.
func TestOneMarker(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		outcomes []outcome
		lands    string // before the broker's next call of this method; otherwise at the end
		want     []int
	}{
		"answered":                   {nil, "", []int{0}},
		"never sent":                 {[]outcome{failed, failed}, "", []int{0, 0, 0}},
		"lost":                       {[]outcome{lostBefore, failed, lostBefore}, "", []int{0, 1, 1, 2}},
		"its answer lost":            {[]outcome{lostAfter}, "", []int{0}},
		"before the attach":          {[]outcome{zombie}, "LogEnd", []int{0}},
		"in the attach":              {[]outcome{zombie}, "StableOffset", []int{0}},
		"before the next attempt":    {[]outcome{zombie}, "Append", []int{0, 1}},
		"after the next attempt":     {[]outcome{zombie}, "", []int{0, 1}},
		"all after the last attempt": {slices.Repeat([]outcome{zombie}, 6), "", []int{0, 1, 2, 3, 4, 5, 6}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := openTransaction(t, nil)
			w.played.markersMeet(c.outcomes...)
			w.played.do(func() {
				w.played.before = func(method string) {
					if method == c.lands {
						w.played.landAll()
					}
				}
			})
			w.endTransaction(1)
			w.settled()
			w.played.do(w.played.landAll)
			w.wantAttempts(c.want...)
			w.send(tpA, 2)
			w.settled()
		})
	}
}

// stopAtMarker lets the broker keep the next marker for later, and stops the applier.
func (w *world) stopAtMarker(begin func()) {
	w.t.Helper()
	met := make(chan struct{})
	w.played.do(func() {
		w.played.judge = func(broker.Append) (outcome, int16) {
			w.applier.cancel(ErrClosed)
			w.played.judge = func(broker.Append) (outcome, int16) { return failed, 0 }
			close(met)
			return zombie, 0
		}
	})
	begin()
	<-met
	w.stop()
	w.played.markersMeet()
}

// A process uses no attempt that an earlier one may have sent, however often it connects first.
func TestMarkerOfAnEarlierProcess(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, nil)
	w.stopAtMarker(func() { w.endTransaction(1) })
	for range 2 {
		w.played.do(func() {
			w.played.sent, w.played.asked = nil, 0
			w.played.before = func(method string) {
				if method == "StableOffset" && w.played.asked < 2 {
					w.played.cut()
				}
			}
		})
		w.stopAtMarker(func() { w.played.do(w.start) })
	}
	w.played.do(func() { w.played.sent = nil })
	w.start()
	w.settled()
	w.played.do(w.played.landAll)
	w.write(2, 0)
	w.endTransaction(2)
	w.settled()
	w.wantAttempts(3, 0)
}

// With all attempts used up the replica is rebuilt, and the marker has new ones.
func TestAttemptsAreUsedUp(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, nil)
	w.played.markersMeet(slices.Repeat([]outcome{lostBefore}, partlog.MarkerAttempts)...)
	w.endTransaction(1)
	w.wantQuarantine(tpA, "no response in all 7 attempts")
	w.wantAttempts(0, 1, 2, 3, 4, 5, 6)
	if err := w.applier.Rebuild(t.Context(), 1, rebuild.Options{}); err != nil {
		t.Fatal(err)
	}
	w.await("it is back", func() bool { return w.applier.Ready(tpA, w.end(tpA)) })
	w.settled()
}

// No response to a marker, and none about verification, makes a refusal or uses an attempt up.
func TestAnswersThatAreNoRefusal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		marker bool
		codes  []int16
		words  string
	}{
		"verification":              {false, []int16{19, 48, 49, 120}, "run lockstep doctor"},
		"a marker, as if too large": {true, []int16{10, 87, 2, 48}, "the marker for offset 9"},
		"a marker, with no reason":  {true, slices.Repeat([]int16{-1}, maxUnexplained+1), "UNKNOWN_SERVER_ERROR"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := openTransaction(t, nil)
			codes, shown := c.codes, false
			w.played.do(func() {
				w.played.judge = func(a broker.Append) (_ outcome, code int16) {
					if (a.Marker != nil) == c.marker && len(codes) > 0 {
						if code = codes[0]; shown {
							codes = codes[1:]
						}
					}
					return pass, code
				}
			})
			if !c.marker {
				w.write(2, 0)
			}
			w.endTransaction(1)
			w.offlineFor(c.words)
			w.played.do(func() { shown = true })
			w.hasten(func() bool {
				if r := w.applier.Refusals(); len(r) > 0 {
					t.Fatalf("refused: %+v", r)
				}
				return w.applier.Ready(tpA, w.end(tpA))
			})
			w.settled()
			if got := w.played.attempts(); slices.Max(got) > 0 {
				t.Errorf("attempts %v", got)
			}
		})
	}
}

// hasten ends tpA's pauses until ok.
func (w *world) hasten(ok func() bool) {
	w.t.Helper()
	w.await("the lane goes on", func() bool {
		if l := w.applier.lane(tpA); l != nil {
			watch.Signal(l.requests.retryNow)
		}
		return ok()
	})
}

// A broker that turns a marker down and does not have it will never take it.
func TestMarkerThatIsAlwaysFenced(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, nil)
	w.played.do(func() {
		w.played.judge = func(broker.Append) (outcome, int16) { return pass, kerr.TransactionCoordinatorFenced.Code }
	})
	w.endTransaction(1)
	w.hasten(w.applier.lane(tpA).isQuarantined)
	w.wantQuarantine(tpA, "its log has no such marker")
}

// A marker's response has no offset. It is checked all the same, also if nothing follows.
func TestMarkerAtAnotherOffset(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		happens func(l *playedLog, a broker.Append)
		follows bool
		words   string
	}{
		"behind a foreign write": {func(l *playedLog, _ broker.Append) { l.store(makeBatch(1, 5, 1)) }, false, "ends at offset 11 after the marker"},
		"twice":                  {func(l *playedLog, a broker.Append) { l.execute(a) }, false, "ends at offset 11 after the marker"},
		"twice, before a batch":  {func(l *playedLog, a broker.Append) { l.execute(a) }, true, "committed at offset 10 at offset 11"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := openTransaction(t, nil)
			w.played.do(func() {
				w.played.judge = func(a broker.Append) (outcome, int16) {
					if a.Marker != nil {
						c.happens(w.played.log("a", 0), a)
					}
					return pass, 0
				}
			})
			cmds := []fsm.Command{samples.End(1, partlog.Abort, tpA)}
			if c.follows {
				cmds = append(cmds, w.appendCmd(tpA, 1, 10))
			}
			w.commit(1, cmds...)
			w.wantQuarantine(tpA, c.words)
			if got, err := stale.Ahead(t.Context(), w.played, w.states(t)); got != "" || err != nil {
				t.Errorf("the newest log is taken for an old one: %q, %v", got, err)
			}
		})
	}
}

// A broker that refuses an item takes one of another identity in its place. So that one must wait.
func TestOneIdentityInFlight(t *testing.T) {
	t.Parallel()
	plain, own := fsm.AppendCommand(tpA, makeBatch(1, 9, 1)), samples.InTransaction(t, tpA, 1, 1)
	other, othersNext, marker := samples.InTransaction(t, tpA, 2, 0), samples.InTransaction(t, tpA, 2, 1), samples.End(1, partlog.Commit, tpA)
	for name, cmds := range map[string][]fsm.Command{
		"a transaction behind a plain batch": {plain, own},
		"a plain batch behind a transaction": {own, plain},
		"another transaction":                {own, other},
		"a new producer's second batch":      {other, othersNext},
		"a marker behind its batch":          {own, marker},
		"a batch behind a marker":            {marker, plain},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := openTransaction(t, nil)
			w.played.do(func() {
				w.played.judge = func(broker.Append) (outcome, int16) {
					w.played.judge = nil
					return pass, kerr.NotLeaderForPartition.Code
				}
			})
			w.commit(1, cmds...)
			w.settled()
		})
	}
}

// A transaction's batches follow each other without a response, whatever their timestamps.
func TestTransactionIsPipelined(t *testing.T) {
	t.Parallel()
	old := backlog.Item{Item: partlog.Position{}.PlaceIn(partlog.NewWriter(1), 0, makeBatchAt(1, 9, 1, 5)), MaxMs: 5}
	w := newPlayedWorld(t, nil)
	sess, _ := w.played.Session(t.Context())
	p := &pipe{l: &lane{a: w.applier.Applier}, last: &old, pending: []backlog.Item{old, old}, sent: 1}
	if !p.canPipeline(&connection{sess: sess, success: true}, w.applier.feeders[1].now().At) {
		t.Error("the second batch of a transaction waits for the first one's answer")
	}
}

// On a follower nothing of a transaction waits, neither as a lingering batch nor behind one.
func TestTransactionsDoNotRide(t *testing.T) {
	t.Parallel()
	w := openTransaction(t, nil)
	w.applier.AllowLinger(1, true)
	w.send(tpA, 1)
	w.arrives(tpA)
	w.played.do(func() { w.played.sent = nil })
	w.send(tpA, 1)
	w.await("a plain batch rides", func() (lingers bool) {
		w.played.do(func() { lingers = len(w.played.sent) == 1 && w.played.sent[0].MayWait })
		return lingers
	})
	for nth := range int32(2) {
		w.write(1, nth+1)
		w.arrives(tpA)
	}
	w.endTransaction(1)
	w.arrives(tpA)
}
