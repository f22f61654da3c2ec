package txnids

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
)

// The catalog's commands about transactions. The state machine validates a client's request by itself, so these need no
// term. Result.Code is the error that Kafka's coordinator would return.

// MaxTransactionGroups is the most consumer groups in one transaction.
const MaxTransactionGroups = 1024

// lastEpoch is given to no client: it is reserved for fencing the epoch before it.
const lastEpoch = math.MaxInt16

// Requester is who sends a request about a transaction, and on which connection.
type Requester struct {
	ID string // transactional.id
	ProducerEpoch
	Connection uint64
	Accepted   uint64 // the catalog's applied index when the connection was accepted
}

// InitProducer is InitProducerId. An open transaction is aborted first, and the code is then
// CONCURRENT_TRANSACTIONS.
type InitProducer struct {
	Requester
	TimeoutMs int32
	Unused    int64 // a fresh producer id, in case one is needed
	MaxIDs    int32 // transactions.max_ids
}

// AddToTransaction is AddPartitionsToTxn or AddOffsetsToTxn. It begins a transaction if none is open.
type AddToTransaction struct {
	Requester
	NowMs      int64 // the coordinator's time of day; only shown to clients
	Partitions []partlog.TP
	Groups     []string
}

// StageOffsets is TxnOffsetCommit, after the group coordinator has validated the member.
type StageOffsets struct {
	Requester
	Term    uint64 // the Raft term of that validation
	Group   string
	Offsets []consumers.OffsetToCommit
}

// DecideTransaction is EndTxn. A commit also commits the staged offsets.
type DecideTransaction struct {
	Requester
	Commit bool
	// Raises says that the response bumps the producer's epoch, as in transaction protocol V2 (KIP-890). It needs
	// Env.MayRaise.
	Raises bool
	Unused int64 // a new producer id, in case the epoch is exhausted
}

// AbortTransaction aborts a transaction if it is still open, and fences its producer.
type AbortTransaction struct {
	Number uint64 `json:"number"`
	// TimedOut lets the producer still abort or request the next epoch, because no new instance has replaced it.
	TimedOut bool `json:"timed_out,omitempty"`
}

// CompleteTransaction notes that the broker of each partition's leader has the marker.
type CompleteTransaction struct {
	Number      uint64   `json:"number"`
	Differences []string `json:"differences,omitempty"`
}

// ForgetTransactionalIDs expires the ids and Transactions.Differences that are older than IdleMs on the replicated clock.
type ForgetTransactionalIDs struct {
	IdleMs int64 `json:"idle_ms"`
}

// SwitchTransactions says whether transactions may begin. Open ones can always end.
type SwitchTransactions struct {
	On     bool   `json:"on"`
	WhyOff string `json:"why_off,omitempty"`
}

// FinishRecovery records that every Raft group has aborted the transactions that a quorum recovery left open.
type FinishRecovery struct {
	Recovery    int16    `json:"recovery"`
	Differences []string `json:"differences,omitempty"`
}

func refusal(e *kerr.Error) Result { return Result{Code: e.Code} }

// mayBegin returns why no transaction may begin, nil if one may.
func (ts *Transactions) mayBegin(env Env) *kerr.Error {
	switch {
	case ts.WhyOff != "": // not retriable: clients would retry the two errors below forever
		return kerr.InvalidTxnState
	case !ts.On:
		return kerr.CoordinatorNotAvailable
	case ts.FinishedRecovery < env.Recovery:
		return kerr.CoordinatorLoadInProgress
	}
	return nil
}

func (a *InitProducer) applyTo(env Env, ts *Transactions) Result {
	if a.ID == "" || len(a.ID) > MaxTransactionalID || a.MaxIDs < 1 {
		return refusal(kerr.InvalidRequest)
	}
	if a.TimeoutMs < 1 {
		return refusal(kerr.InvalidTransactionTimeout)
	}
	// While transactions are off, a new instance of a known id may still abort its open transaction.
	if !ts.On && ts.byName[a.ID] == nil {
		return refusal(kerr.CoordinatorNotAvailable)
	}
	if ts.FinishedRecovery < env.Recovery {
		return refusal(kerr.CoordinatorLoadInProgress)
	}
	named := a.ProducerEpoch
	if named.Producer < 0 || named.Epoch < 0 {
		named = NoProducer
	}
	var r Result
	t := ts.byName[a.ID]
	t.resolveEpochAhead(named, true)
	repeat := t != nil && named != NoProducer && named == t.before
	switch {
	case t == nil:
		var room bool
		if r.Forgotten, room = ts.makeRoom(a.ID, a.MaxIDs); !room {
			r.Code = kerr.CoordinatorLoadInProgress.Code
			r.Full = true
			return r
		}
		t = &TransactionalID{Name: a.ID, Epoch: lastEpoch}
		ts.add(t)
	case named != NoProducer && named != t.ProducerEpoch && !repeat:
		return refusal(kerr.ProducerFenced)
	}
	t.resetHandover(named)
	t.timedOut = false
	switch {
	case t.State == TransactionPrepared:
		if named == NoProducer {
			t.before = NoProducer // a new instance has replaced the old producer
		}
		return refusal(kerr.ConcurrentTransactions)
	case repeat && t.Epoch < lastEpoch && t.recovery == env.Recovery:
		ts.use(t, env.ClockMs)
		return Result{ProducerEpoch: t.ProducerEpoch}
	case t.State == TransactionOpen:
		t.fence(named)
		return refusal(kerr.ConcurrentTransactions)
	}
	t.beginEpoch(env, a, named)
	ts.use(t, env.ClockMs)
	r.ProducerEpoch = t.ProducerEpoch
	return r
}

// beginEpoch gives the id to the producer that sent a, with a new epoch. named is the epoch that the producer had, or NoProducer.
func (t *TransactionalID) beginEpoch(env Env, a *InitProducer, named ProducerEpoch) {
	// After a recovery partitions may know epochs that the catalog has lost.
	if t.Exhausted() || t.recovery != env.Recovery {
		t.ProducerEpoch = ProducerEpoch{Producer: a.Unused}
	} else {
		t.Epoch++
	}

	t.State = TransactionEmpty
	t.TimeoutMs = a.TimeoutMs
	t.before = named
	t.recovery = env.Recovery
	t.requests = lastRequest{a.Connection, env.Index}
	t.staging = lastRequest{}
}

// admit returns the transactional id of a request, unless it must be rejected.
//
// A request does not name its transaction, so a delayed one would change the next. But it comes on a connection that
// its client has abandoned. So only the connection of the last request is admitted, or one that was accepted since.
func (ts *Transactions) admit(env Env, by *Requester, stages bool) (*TransactionalID, *kerr.Error) {
	t := ts.byName[by.ID]
	switch {
	case by.ID == "":
		return nil, kerr.InvalidRequest
	case t == nil || t.Producer != by.Producer:
		return nil, kerr.InvalidProducerIDMapping
	// A producer from before a recovery may be in a transaction that the catalog has lost.
	case t.Epoch != by.Epoch || t.Epoch == lastEpoch || t.recovery != env.Recovery:
		return nil, kerr.ProducerFenced
	}
	t.timedOut = false
	if by.isCoordinator() {
		return t, nil
	}
	last := &t.requests
	if stages {
		last = &t.staging
	}
	if !last.admits(by.Connection, by.Accepted) {
		return nil, kerr.NotCoordinator
	}
	*last = lastRequest{by.Connection, env.Index}
	ts.use(t, env.ClockMs)
	return t, nil
}

func (a *AddToTransaction) applyTo(env Env, ts *Transactions) Result {
	if t := ts.byName[a.ID]; a.Connection == Unasked && t != nil && t.Handover&AddsNothing == 0 {
		if len(a.Groups) > 0 || len(a.Partitions) != 1 || !env.Topics.ReplacesIn(t, a.Partitions[0]) {
			return refusal(kerr.InvalidTxnState)
		}
	}
	ts.byName[a.ID].resolveEpochAhead(a.ProducerEpoch, false)
	t, e := ts.admit(env, &a.Requester, false)
	if e != nil {
		return refusal(e)
	}
	if e := a.check(env, ts, t); e != nil {
		return refusal(e)
	}
	if t.State != TransactionOpen {
		ts.beginTransaction(env, t, a.NowMs)
	}
	if len(a.Partitions) > 0 {
		all := slices.Concat(t.Partitions, a.Partitions)
		slices.SortFunc(all, partlog.TP.Compare)
		t.Partitions = slices.Compact(all)
	}
	for _, group := range a.Groups {
		t.offsets.Add(group)
	}
	t.noteProtocol(a)
	return Result{}
}

func (a *AddToTransaction) check(env Env, ts *Transactions, t *TransactionalID) *kerr.Error {
	if t.State == TransactionPrepared {
		return kerr.ConcurrentTransactions
	}
	for _, tp := range a.Partitions {
		// A partition that opened after its Raft group had applied the transaction's end would never get a marker.
		if !env.Topics.HasOpened(tp) {
			return kerr.UnknownTopicOrPartition
		}
	}
	groups := len(t.offsets)
	for _, group := range a.Groups {
		if !t.offsets.Has(group) {
			groups++
		}
		if len(group) > consumers.MaxGroupID || groups > MaxTransactionGroups {
			return kerr.InvalidRequest
		}
	}
	if t.State != TransactionOpen {
		return ts.mayBegin(env)
	}
	return nil
}

func (a *StageOffsets) applyTo(env Env, ts *Transactions) Result {
	if !env.IsCurrentTerm(a.Term) {
		return refusal(kerr.NotCoordinator)
	}
	t, e := ts.admit(env, &a.Requester, true)
	if e != nil {
		return refusal(e)
	}
	if t.State != TransactionOpen || !t.offsets.Has(a.Group) {
		return refusal(kerr.InvalidTxnState)
	}
	return Result{Codes: env.Consumers.Stage(env.Env, t.offsets, a.Group, a.Offsets)}
}

func (a *DecideTransaction) applyTo(env Env, ts *Transactions) Result {
	if a.Raises && !env.MayRaise {
		return refusal(kerr.InvalidRequest)
	}
	t := ts.byName[a.ID]
	t.resolveEpochAhead(a.ProducerEpoch, true)
	t.leaveLastEpoch(env, a)
	if a.Raises && t.isRetriedBump(a, env.Recovery) {
		t.timedOut = false
		return Result{ProducerEpoch: t.ProducerEpoch}
	}
	// A producer that aborts knows that its timed-out transaction is over. It may continue without InitProducerId, so its old
	// epoch is restored. A delayed request from an abandoned connection proves nothing, and is rejected.
	abortsTimedOut := t != nil && t.timedOut && !a.Commit
	if abortsTimedOut && a.ProducerEpoch == t.before && t.recovery == env.Recovery {
		if !t.Counts(a.Connection, a.Accepted) {
			return refusal(kerr.NotCoordinator)
		}
		t.ProducerEpoch = t.before
		t.before = NoProducer
	}
	t, e := ts.admit(env, &a.Requester, false)
	if e != nil {
		return refusal(e)
	}
	r := a.decide(env, t)
	if a.Raises && r.Code == 0 {
		t.raise(a)
		r.ProducerEpoch = t.ProducerEpoch
	}
	return r
}

func (a *DecideTransaction) decide(env Env, t *TransactionalID) Result {
	outcome := partlog.Abort
	if a.Commit {
		outcome = partlog.Commit
	}
	switch r, handled := t.decideHandedOver(a); {
	case handled:
		return r
	case t.State == TransactionOpen && a.Commit:
		t.commit(env)
		return Result{Changed: true}
	case t.State == TransactionOpen:
		t.State = TransactionPrepared
		t.Outcome = outcome
		return Result{Changed: true}
	case t.State == TransactionEmpty || t.Outcome != outcome:
		return refusal(kerr.InvalidTxnState)
	}
	return Result{} // a repeat
}

func (a *AbortTransaction) applyTo(env Env, ts *Transactions) Result {
	t := ts.byNumber[a.Number]
	heir := NoProducer
	if t == nil || t.State != TransactionOpen {
		return Result{}
	}
	if a.TimedOut {
		heir = t.ProducerEpoch
	}
	t.fence(heir)
	t.timedOut = a.TimedOut && t.Handover == 0 && env.KeepsTimeouts
	return Result{Changed: true}
}

func (a *CompleteTransaction) applyTo(env Env, ts *Transactions) Result {
	t := ts.byNumber[a.Number]
	if t == nil || t.State != TransactionPrepared {
		return Result{}
	}
	ts.end(env, t)
	ts.noteDifferences(a.Differences, env.ClockMs)
	return Result{Changed: true}
}

func (a *ForgetTransactionalIDs) applyTo(env Env, ts *Transactions) Result {
	if env.ClockMs-ts.differencesMs >= a.IdleMs {
		ts.Differences = nil
		ts.differencesMs = 0
	}
	return Result{Forgotten: ts.forgetWhile(func(t *TransactionalID) bool { return env.ClockMs-t.usedMs >= a.IdleMs })}
}

func (a *SwitchTransactions) applyTo(env Env, ts *Transactions) Result {
	if ts.On == a.On && ts.WhyOff == a.WhyOff {
		return Result{}
	}
	ts.On = a.On
	ts.WhyOff = a.WhyOff
	return Result{Changed: true}
}

func (a *FinishRecovery) applyTo(env Env, ts *Transactions) Result {
	if a.Recovery != env.Recovery || ts.FinishedRecovery == env.Recovery {
		return Result{}
	}
	ts.FinishedRecovery = a.Recovery
	ts.noteDifferences(a.Differences, env.ClockMs)
	return Result{Changed: true}
}
