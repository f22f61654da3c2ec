package txnids

import "github.com/twmb/franz-go/pkg/kerr"

// A producer of the second transaction protocol (KIP-890) writes without AddPartitionsToTxn, and each EndTxn bumps its epoch. A
// producer that Lockstep takes over from a broker may be one, so it is treated as one until it adds a partition itself.

// Handover flags the state of a producer of the second protocol, or of one that started under a broker's own coordinator. The bits
// are stored in the Raft log and in snapshots.
type Handover uint8

const (
	// AddsNothing marks a producer of the second protocol. Its epoch names one transaction, and is never restored after a timeout.
	AddsNothing Handover = 1 << iota
	// Interrupted marks a producer that does not know that its transaction was aborted. The error is returned on commit, the only
	// request on which every client recovers from it.
	Interrupted
	// Committed marks a producer whose last transaction was committed. It may retry that EndTxn.
	Committed
	// EpochAhead marks a producer whose last EndTxn bumped the epoch. It may have missed the response.
	EpochAhead
	// Aborted marks a producer that has aborted in protocol V1. It may retry that EndTxn.
	Aborted

	allHandovers = Aborted<<1 - 1
)

// The connection ids of an AddToTransaction that the coordinator makes on behalf of a producer. No client has them.
const (
	// Unasked is for a request of the first protocol. It needs an AddsNothing producer, or a topic that was created again.
	Unasked = 1<<64 - 1
	// Implicit is for a request of the second protocol. Builds below feature level 15 would take it for a client's connection.
	Implicit = Unasked - 1
)

func (by *Requester) isCoordinator() bool { return by.Connection >= Implicit }

// noteProtocol learns a producer's protocol from what has added to its transaction.
func (t *TransactionalID) noteProtocol(a *AddToTransaction) {
	switch {
	case a.Connection == Implicit:
		t.Handover |= AddsNothing
	case a.Connection != Unasked && len(a.Partitions) > 0 && t.Handover&Interrupted == 0:
		t.Handover = 0
	}
}

// AdoptTransactionalIDs adds the ids of a broker's coordinator. Known ones stay as they are.
type AdoptTransactionalIDs struct {
	IDs    []AdoptedTransactionalID `json:"ids"`
	MaxIDs int32                    `json:"max_ids"`
}

// AdoptedTransactionalID is a transactional id as the broker's coordinator had it.
type AdoptedTransactionalID struct {
	Name      []byte   `json:"name"`
	Producer  int64    `json:"producer"`
	Epoch     int16    `json:"epoch,omitempty"`
	TimeoutMs int32    `json:"timeout_ms"`
	Handover  Handover `json:"handover,omitempty"`
}

func (a *AdoptTransactionalIDs) applyTo(env Env, ts *Transactions) (r Result) {
	for _, id := range a.IDs {
		name := string(id.Name)
		validName := name != "" && len(name) <= MaxTransactionalID
		validProducer := id.Producer >= 0 && id.Epoch >= 0
		if !validName || !validProducer || id.TimeoutMs < 1 || ts.byName[name] != nil {
			continue
		}
		forgotten, room := ts.makeRoom(name, a.MaxIDs)
		r.Forgotten += forgotten
		if room {
			ts.add(&TransactionalID{Name: name, ProducerEpoch: ProducerEpoch{id.Producer, id.Epoch}, TimeoutMs: id.TimeoutMs,
				Handover: id.Handover&allHandovers | AddsNothing, before: NoProducer, recovery: env.Recovery, usedMs: env.ClockMs})
		}
	}
	return r
}

// MayBelongTo reports whether p is the id's producer, or may turn out to be; see resolveEpochAhead. t may be nil.
func (t *TransactionalID) MayBelongTo(p ProducerEpoch) bool {
	return t != nil && t.Producer == p.Producer && (t.Epoch == p.Epoch || t.Handover&EpochAhead != 0)
}

// resolveEpochAhead learns from the producer's first request whether it saw the epoch bump. After a commit, only a retried EndTxn
// may carry the older epoch.
func (t *TransactionalID) resolveEpochAhead(p ProducerEpoch, ends bool) {
	if t == nil || t.Handover&EpochAhead == 0 || p.Producer != t.Producer || p.Epoch < 0 {
		return
	}
	switch committed := t.Handover&Committed != 0; {
	case p.Epoch == t.Epoch:
	case p.Epoch != t.Epoch-1, committed && !ends:
		return
	case committed:
		t.Epoch--
	default:
		t.Epoch--
		t.Handover |= Interrupted
	}
	t.Handover &^= EpochAhead
}

// resetHandover resets Handover on InitProducerId. A new instance sends no producer id, and never saw the broker's coordinator.
func (t *TransactionalID) resetHandover(named ProducerEpoch) {
	t.Handover &= AddsNothing
	if named == NoProducer {
		t.Handover = 0
	}
}

// decideHandedOver handles the EndTxn requests that differ for a producer with a Handover.
func (t *TransactionalID) decideHandedOver(a *DecideTransaction) (r Result, handled bool) {
	switch {
	case a.Commit && t.Handover&Interrupted != 0:
		return refusal(kerr.UnknownProducerID), true // abortable for every client
	case a.Commit:
		return r, t.Handover&Committed != 0
	case a.Raises:
		return r, t.State != TransactionOpen // none of its batches has arrived
	case t.Handover == 0 || t.Handover&Committed != 0:
		return r, false
	}
	// A protocol V1 producer keeps its epoch, so clear AddsNothing: a delayed batch must not begin a transaction.
	t.Handover = Aborted
	return r, t.State == TransactionEmpty
}

// raise bumps the producer's epoch, which fences late requests of the transaction that it ends.
func (t *TransactionalID) raise(a *DecideTransaction) {
	t.before = t.ProducerEpoch
	t.Handover = AddsNothing
	if a.Commit {
		t.Handover |= Committed
	}
	if t.Exhausted() {
		t.ProducerEpoch = ProducerEpoch{Producer: a.Unused}
	} else {
		t.Epoch++
	}
}

// leaveLastEpoch gives a producer that aborts a new id, if a timeout has used up its last epoch. The request then counts as a retry.
func (t *TransactionalID) leaveLastEpoch(env Env, a *DecideTransaction) {
	if t == nil || !env.SecondProtocol || !a.Raises || a.Commit {
		return
	}
	if t.Epoch == lastEpoch && t.before == a.ProducerEpoch && a.Exhausted() && t.recovery == env.Recovery {
		t.ProducerEpoch = ProducerEpoch{Producer: a.Unused}
	}
}

// isRetriedBump reports whether the request is a retry: the transaction has ended that way, and the epoch is already bumped.
func (t *TransactionalID) isRetriedBump(a *DecideTransaction, recovery int16) bool {
	if t == nil || t.recovery != recovery {
		return false
	}

	bumped := t.before != NoProducer && t.before == a.ProducerEpoch && t.Epoch < lastEpoch
	endedThatWay := t.State != TransactionOpen && a.Commit == (t.Handover&Committed != 0)
	return bumped && endedThatWay
}
