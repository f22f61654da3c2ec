package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
)

// offset returns what a consumer group has committed, with a question mark if that is unstable.
func (l *ledger) offset(group string, tp TP) (s string) {
	if g := l.Catalog.Consumers.Groups[group]; g != nil {
		if o, ok := g.Offsets[tp]; ok {
			s = fmt.Sprint(o.Offset)
		}
	}
	if slices.Contains(slices.Collect(l.Catalog.Consumers.Unstable(group)), tp) {
		s += "?"
	}
	return s
}

func (l *ledger) offsetIs(what, want string) {
	l.t.Helper()
	if got := l.offset("g", inOrders); got != want {
		l.t.Fatalf("%s: the offset is %q, want %q", what, got, want)
	}
}

func (l *ledger) staging(id string, offset int64) caller {
	l.t.Helper()
	p := l.producer(id)
	p.addGroup("g")
	l.is("stage", p.stage("g", inOrders, offset), nil)
	return p
}

func plainCommit(group string, tp TP, offset int64) Command {
	return CommitCommand([]consumers.OffsetCommit{{Group: group, Epoch: ledgerTerm, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: tp, Offset: offset, Metadata: "", LeaderEpoch: 0}}}})
}

func TestStagedOffsets(t *testing.T) {
	l := newLedger(t)
	p := l.producer("a")
	l.is("without a transaction", p.stage("g", inOrders, 1), kerr.InvalidTxnState)
	p.addGroup("other")
	l.is("without the consumer group", p.stage("g", inOrders, 1), kerr.InvalidTxnState)
	p.addGroup("g")
	l.is("an unknown partition", p.stage("g", TP{Topic: 9, Partition: 0}, 1), kerr.UnknownTopicOrPartition)
	l.is("judged in another term", l.step(Binary(&txnids.StageOffsets{Requester: p.Requester, Term: ledgerTerm - 1, Group: "g", Offsets: []consumers.OffsetToCommit{{TP: inOrders}}})).Transaction.Code, kerr.NotCoordinator)
	l.offsetIs("so far", "")
	p.stage("g", inOrders, 4)
	p.stage("g", inOrders, 5)
	l.offsetIs("staged", "?")
	p.decide(true)
	l.offsetIs("decided", "5?")
	l.is("after the decision", p.stage("g", inOrders, 6), kerr.InvalidTxnState)
	p.complete()
	l.offsetIs("ended", "5")

	p = l.staging("a", 7)
	p.timeOut()
	l.is("a fenced producer", p.stage("g", inOrders, 8), kerr.ProducerFenced)
	p.complete()
	l.offsetIs("aborted", "5")
}

func TestLaterCommitWins(t *testing.T) {
	l := newLedger(t)
	first, second, third := l.staging("a", 1), l.staging("b", 2), l.staging("c", 3)
	for _, step := range []struct {
		p    caller
		want string
	}{{second, "2?"}, {first, "2?"}, {third, "3"}} {
		step.p.decide(true)
		step.p.complete()
		l.offsetIs("after "+step.p.ID, step.want)
	}
	p := l.staging("a", 4)
	l.step(plainCommit("g", inOrders, 5))
	p.decide(true)
	l.offsetIs("after a plain commit", "5")
}

func TestDeletionDropsStagedOffsets(t *testing.T) {
	for name, c := range map[string]struct {
		cmd  Command
		want string
	}{
		"the topic":          {Control(KindDeleteTopic, DeleteTopic{Topic: 1}), ""},
		"another topic":      {Control(KindDeleteTopic, DeleteTopic{Topic: 2}), "7"},
		"the consumer group": {Control(KindDeleteGroup, consumers.DeleteGroup{Group: []byte("g"), Epoch: ledgerTerm}), ""},
		"the offset":         {Control(KindDeleteOffsets, consumers.DeleteOffsets{Group: []byte("g"), Epoch: ledgerTerm, Partitions: []TP{inOrders}}), ""},
		"an unread offset":   {Control(KindDeleteOffsets, consumers.DeleteOffsets{Group: []byte("g"), Epoch: ledgerTerm, Partitions: []TP{inOrders}, Before: 9}), "7"},
		"expired offsets":    {Control(KindExpireOffsets, consumers.ExpireOffsets{}), "7"},
	} {
		l := newLedger(t)
		p := l.staging("a", 7)
		if r := l.step(c.cmd); r.Verdict != Done {
			t.Fatalf("%s: %+v", name, r)
		}
		l.is(name, p.decide(true), nil)
		p.complete()
		l.offsetIs(name, c.want)
	}
}

func TestLimitsOfATransaction(t *testing.T) {
	l := newLedger(t)
	p, add := l.producer("a"), txnids.AddToTransaction{}
	for i := range txnids.MaxTransactionGroups {
		add.Groups = append(add.Groups, fmt.Sprint(i))
	}
	l.is("a long name", p.addGroup(strings.Repeat("g", consumers.MaxGroupID+1)), kerr.InvalidRequest)
	add.Requester = p.Requester
	l.is("the most consumer groups", l.step(Binary(&add)).Transaction.Code, nil)
	l.is("one of them", p.addGroup("7"), nil)
	l.is("one more", p.addGroup("g"), kerr.InvalidRequest)
	for _, id := range []string{"", strings.Repeat("a", txnids.MaxTransactionalID+1)} {
		l.is("an invalid id", new(l.caller(id)).init(), kerr.InvalidRequest)
	}
}

// Random requests of producers, their zombies and their left connections. Whatever happens, a transaction
// keeps its outcome and its identity, CompletedBelow is right, and the offset is the last one that was sent
// among those that were committed.
func TestRandomTransactionalIDs(t *testing.T) {
	if testing.Short() {
		t.Skip("long: takes thousands of random steps")
	}

	for seed := range uint64(12) {
		r, l := rand.New(rand.NewPCG(seed, 34)), newLedger(t)
		l.maxIDs = 3
		callers := make(map[string][]caller) // the newest last
		outcomes, writers, staged := make(map[uint64]partlog.Outcome), make(map[partlog.Writer]uint64), make(map[uint64]int64)
		var committed int64
		var completedBelow uint64
		for step := range int64(400) {
			id := string("aaabbbcccd"[r.IntN(10)])
			if len(callers[id]) == 0 || r.IntN(25) == 0 {
				callers[id] = append(callers[id], l.caller(id))
			}
			p := &callers[id][len(callers[id])-1]
			if r.IntN(8) == 0 {
				p = &callers[id][r.IntN(len(callers[id]))]
			}
			switch n, known := r.IntN(40), p.known(); {
			case known != nil && known.State == txnids.TransactionPrepared && n < 30:
				p.complete()
			case n < 2 || known == nil || p.ProducerEpoch != known.ProducerEpoch && n < 20:
				if p.init() == kerr.ProducerFenced.Code {
					callers[id] = append(callers[id], l.caller(id))
				}
			case n < 5:
				callers[id] = append(callers[id], p.reconnected())
			case n < 9:
				p.add(TP{Topic: 2, Partition: r.Int32N(3)})
			case n < 24:
				if n > 10 {
					p.addGroup("g")
				}
				if p.stage("g", inOrders, step+1) == 0 {
					staged[known.Current.Number] = step + 1
				}
			case n < 36:
				p.decide(r.IntN(3) > 0)
			case n < 37:
				p.complete()
			case n < 38:
				p.timeOut()
			case n < 39:
				l.step(plainCommit("g", inOrders, step+1))
				committed = step + 1
			case r.IntN(5) == 0:
				l.step(Control(KindRecover, Recover{Number: l.Recovery + 1}))
				l.step(Control(KindFinishRecovery, txnids.FinishRecovery{Recovery: l.Recovery}))
			}
			for id := range l.ids().All() {
				now := id.Current
				if was := outcomes[now.Number]; was != partlog.Undecided && was != id.Outcome || writers[now.Writer] != 0 && writers[now.Writer] != now.Number {
					t.Fatalf("seed %d, step %d: %+v was %s, and its turn that of %d", seed, step, id, was, writers[now.Writer])
				}
				if outcomes[now.Number], writers[now.Writer] = id.Outcome, now.Number; id.Outcome == partlog.Commit {
					committed = max(committed, staged[now.Number])
				}
				if id.Uncompleted() && now.Number < l.CompletedBelow() {
					t.Fatalf("seed %d, step %d: %+v is below EndedBelow", seed, step, id)
				}
			}
			got := strings.TrimSuffix(l.offset("g", inOrders), "?")
			if ids, _ := l.ids().Count(); ids > 3 || l.CompletedBelow() < completedBelow || got != strings.TrimPrefix(fmt.Sprint(committed), "0") {
				t.Fatalf("seed %d, step %d: %d ids, endedBelow %d after %d, offset %q, want %d", seed, step, ids, l.CompletedBelow(), completedBelow, got, committed)
			}
			completedBelow = l.CompletedBelow()
		}
		if len(outcomes) < 20 {
			t.Errorf("seed %d has only %d transactions", seed, len(outcomes))
		}
	}
}

// everyTransactionState has an id in each state, and a value in every field.
func everyTransactionState(t testing.TB) *Group {
	l := newLedger(t)
	l.step(Control(KindRecover, Recover{Number: 1}))
	l.after(70, Control(KindFinishRecovery, txnids.FinishRecovery{Recovery: 1, Differences: []string{"torn"}}))
	ended := l.staging("ended", 1)
	ended.decide(true)
	ended.complete()
	l.staging("ending", 2).timeOut()
	l.staging("open\xff", 3).add(inPayments, inOrders)
	new(l.producer("empty")).init()
	return l.Group
}

func TestStateWithTransactionalIDs(t *testing.T) {
	compareWithFile(t, everyTransactionState(t), "testdata/state-v11.hex")
}

func FuzzTransactionalIDs(f *testing.F) {
	raw := everyTransactionState(f).Encode()
	f.Add(raw[4:len(raw)-4], []byte{})
	by := txnids.Requester{ID: "empty", Producer: ClientProducerBase + 4, Epoch: 1, Connection: 9, Accepted: 99}
	for _, cmd := range []Command{Binary(&txnids.InitProducer{Requester: by, TimeoutMs: 5, Unused: 6, MaxIDs: 7}), Binary(&txnids.AddToTransaction{Requester: by, NowMs: 5, Partitions: []TP{inOrders}, Groups: []string{"g"}}),
		Binary(&txnids.StageOffsets{Requester: by, Term: ledgerTerm, Group: "g", Offsets: []consumers.OffsetToCommit{{TP: inOrders, Offset: 1, Metadata: "m", LeaderEpoch: 0}}}), Binary(&txnids.DecideTransaction{Requester: by, Commit: true})} {
		f.Add(raw[4:len(raw)-4], append([]byte{byte(cmd.Kind - KindInitProducer)}, cmd.Body...))
	}
	f.Fuzz(func(t *testing.T, state, command []byte) {
		g := checkDecode(t, seal(append([]byte{'L', 'S', 'G', transactionsStateVersion}, state...)))
		if len(command) == 0 {
			return
		}
		cmd := Command{Kind: KindInitProducer + Kind(command[0]%9), Body: command[1:]}
		args, err := decodeCommand(cmd)
		if err != nil {
			if !errors.Is(err, ErrCorruptEntry) {
				t.Fatalf("error %v", err)
			}
			return
		}
		if a, binary := args.(interface{ Body() []byte }); binary && !bytes.Equal(Binary(a).Body, cmd.Body) {
			t.Fatalf("%x comes out as %x", cmd.Body, Binary(a).Body)
		}
		if g != nil && g.Catalog != nil && canGrow(g) && reflect.ValueOf(g.Catalog.Transactions).Elem().FieldByName("lastNumber").Uint()&(1<<(counterBits-1)) == 0 &&
			g.Catalog.Consumers.LastStaged < 1<<60 {
			(&ledger{machine: &machine{t: t, Group: g}}).step(cmd)
		}
	})
}

// BenchmarkTransactionalIDs shows that a transaction costs the same with many ids.
func BenchmarkTransactionalIDs(b *testing.B) {
	for _, ids := range []int32{10, 100_000} {
		b.Run(fmt.Sprint(ids), func(b *testing.B) {
			g, n := newLedger(b).Group, int64(0)
			one := func() {
				n++
				by := txnids.Requester{ID: fmt.Sprint(n), Producer: n}
				_, err := g.ApplyInTerm(ledgerTerm, g.Index+1, EncodeEntry(0, []Command{Binary(&txnids.InitProducer{Requester: by, TimeoutMs: 1, Unused: n, MaxIDs: ids}),
					Binary(&txnids.AddToTransaction{Requester: by, NowMs: 1, Partitions: []TP{inOrders}, Groups: []string{"g"}}), Binary(&txnids.StageOffsets{Requester: by, Term: ledgerTerm, Group: "g", Offsets: []consumers.OffsetToCommit{{TP: inOrders}}}),
					Binary(&txnids.DecideTransaction{Requester: by, Commit: true}), Control(KindCompleteTransaction, txnids.CompleteTransaction{Number: uint64(n)})}))
				if err != nil || g.CompletedBelow() != uint64(n)+1 {
					b.Fatal(err, g.CompletedBelow())
				}
			}
			for range ids {
				one()
			}
			for b.Loop() {
				one()
			}
		})
	}
}
