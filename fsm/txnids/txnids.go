// Package txnids is the transaction coordinator's replicated state: transactional ids, their producers and open transactions, the
// commands that change them, and their encoding. It is deterministic like package fsm, which dispatches the commands here and
// holds the partitions' side of transactions.
package txnids

import (
	"container/list"
	"iter"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
)

// TransactionState is a step in the life of a transactional id's transaction.
type TransactionState byte

// The states. Their numbers are in snapshots.
const (
	TransactionEmpty     TransactionState = iota // Kafka's Empty
	TransactionOpen                              // Ongoing: it takes partitions, records and offsets
	TransactionPrepared                          // PrepareCommit, PrepareAbort: its markers are being written
	TransactionCompleted                         // CompleteCommit, CompleteAbort: the broker of each partition's leader has the marker
)

// MaxTransactionalID is the longest transactional id, in bytes: the limit of Kafka's strings.
const MaxTransactionalID = 1<<15 - 1

const (
	// counterBits is the width of the counter in a transaction number. The recovery number is above it, so a catalog that lost
	// entries never reuses a number.
	counterBits = 48
	// meanIDBytes is the average id length that transactions.max_ids allows for. Longer ids use up the limit sooner.
	meanIDBytes = 256
	// forgetAtOnce bounds the work of one command.
	forgetAtOnce = 4096
	// maxDifferences bounds Transactions.Differences.
	maxDifferences = 32
)

// ProducerEpoch is a client's producer id with its epoch.
type ProducerEpoch struct {
	Producer int64
	Epoch    int16
}

// Exhausted reports whether the producer needs another id in place of its next epoch.
func (p ProducerEpoch) Exhausted() bool { return p.Epoch >= lastEpoch-1 }

// NoProducer is what a client without a producer id sends.
var NoProducer = ProducerEpoch{-1, -1}

// TransactionalID is what the catalog keeps of a transactional id. It is modified in place: readers
// copy what they need.
type TransactionalID struct {
	Name string
	ProducerEpoch
	TimeoutMs int32
	Handover  Handover // 0 for a producer of the first protocol, unless it began with a broker's own coordinator

	State      TransactionState
	Current    partlog.Transaction // or the last one; zero if there was none
	Outcome    partlog.Outcome     // of Current
	BeganMs    int64               // the coordinator's time of day, while Current is not completed
	Partitions []partlog.TP        // sorted, until Current is completed; replaced, never modified

	before   ProducerEpoch // the previous epoch, which may retry to get ProducerEpoch; or NoProducer
	timedOut bool          // before's transaction timed out, and its producer does not know; from MajorityLevel on
	recovery int16         // the recovery number when the producer was given out
	usedMs   int64
	requests lastRequest
	staging  lastRequest // clients send offsets on another connection

	offsets consumers.Staging
	place   *list.Element // in uncompleted or in idle
}

// lastRequest is the connection of the last request that was admitted, and the index of its entry.
type lastRequest struct{ connection, index uint64 }

func (l lastRequest) admits(connection, accepted uint64) bool {
	return connection == l.connection || accepted >= l.index
}

// Counts reports whether a request other than TxnOffsetCommit would be admitted on a connection: see admit.
func (t *TransactionalID) Counts(connection, accepted uint64) bool {
	return t.requests.admits(connection, accepted)
}

// LacksOffsets reports whether the transaction is open, and has a consumer group without staged offsets.
func (t *TransactionalID) LacksOffsets() bool {
	return t.State == TransactionOpen && t.offsets.LacksOffsets()
}

// StagedPartitions yields the consumer group and the partition of each offset that the transaction commits, until it is completed.
func (t *TransactionalID) StagedPartitions() iter.Seq2[string, partlog.TP] {
	return func(yield func(string, partlog.TP) bool) {
		for group, offsets := range t.offsets {
			for tp := range offsets {
				if !yield(group, tp) {
					return
				}
			}
		}
	}
}

// Uncompleted reports whether the transaction is open or prepared.
func (t *TransactionalID) Uncompleted() bool {
	return t.State == TransactionOpen || t.State == TransactionPrepared
}

// Transactions is the catalog's part of transactions. No command's work grows with the number of ids.
type Transactions struct {
	On     bool   // transactions may begin
	WhyOff string // "" until the first SwitchTransactions
	// FinishedRecovery is the newest recovery number after which every group has aborted what was left open.
	FinishedRecovery int16
	// Differences describe transactions whose outcome differs between a partition and the catalog after a recovery.
	Differences   []string
	differencesMs int64 // when the last one was added

	lastNumber  uint64
	byName      map[string]*TransactionalID
	nameBytes   int
	byNumber    map[uint64]*TransactionalID // the uncompleted ones
	uncompleted list.List                   // by ascending number
	idle        list.List                   // all others, the longest unused first
}

// New returns a state without transactional ids.
func New() *Transactions {
	return &Transactions{byName: make(map[string]*TransactionalID), byNumber: make(map[uint64]*TransactionalID)}
}

// Size estimates the bytes of AppendTo. It visits all that open transactions have.
func (ts *Transactions) Size() int {
	n := ts.nameBytes + 64*len(ts.byName)
	for t := range ts.Uncompleted() {
		n += 16*len(t.Partitions) + t.offsets.Size()
	}
	return n
}

// Memory estimates the bytes on the heap.
func (ts *Transactions) Memory() int { return ts.Size() + 236*len(ts.byName) }

// Named returns a transactional id, nil if it is not known.
func (ts *Transactions) Named(id string) *TransactionalID { return ts.byName[id] }

// All yields the transactional ids in no order.
func (ts *Transactions) All() iter.Seq[*TransactionalID] { return maps.Values(ts.byName) }

// Uncompleted yields the ids with an open or prepared transaction, the oldest first.
func (ts *Transactions) Uncompleted() iter.Seq[*TransactionalID] { return idsOf(&ts.uncompleted) }

// OutcomeOf returns the outcome of a transaction that is prepared, and Undecided for any other.
func (ts *Transactions) OutcomeOf(number uint64) partlog.Outcome {
	if t := ts.byNumber[number]; t != nil {
		return t.Outcome
	}
	return partlog.Undecided
}

// Count returns the number of transactional ids, and of their open or prepared transactions.
func (ts *Transactions) Count() (ids, uncompleted int) { return len(ts.byName), len(ts.byNumber) }

func idsOf(l *list.List) iter.Seq[*TransactionalID] {
	return func(yield func(*TransactionalID) bool) {
		for e := l.Front(); e != nil && yield(e.Value.(*TransactionalID)); e = e.Next() {
		}
	}
}

// CompletedBelow returns the lowest transaction number that is not completed, at the group's recovery number.
func (ts *Transactions) CompletedBelow(recovery int16) uint64 {
	if e := ts.uncompleted.Front(); e != nil {
		return e.Value.(*TransactionalID).Current.Number
	}
	return ts.NextNumber(recovery)
}

// NextWriter returns the broker producer for the next transaction, if it needs a new one.
func (ts *Transactions) NextWriter(seed uint64, recovery int16) partlog.Writer {
	return partlog.NewWriter(seed + ts.NextNumber(recovery))
}

// NextNumber returns the number that the next transaction will get.
func (ts *Transactions) NextNumber(recovery int16) uint64 {
	return max(ts.lastNumber+1, FirstNumber(recovery))
}

// FirstNumber returns the number of the first transaction after a recovery. All earlier transactions have lower ones.
func FirstNumber(recovery int16) uint64 { return uint64(recovery)<<counterBits + 1 }

// Verify returns the transactional id if its open transaction includes tp, or else the error code for the producer's batch.
func (ts *Transactions) Verify(id string, p ProducerEpoch, tp partlog.TP) (*TransactionalID, int16) {
	t := ts.byName[id]
	if t == nil || t.Producer != p.Producer {
		return nil, kerr.InvalidProducerIDMapping.Code
	}
	if t.Epoch != p.Epoch {
		return nil, kerr.InvalidProducerEpoch.Code
	}
	if _, added := slices.BinarySearchFunc(t.Partitions, tp, partlog.TP.Compare); !added || t.State != TransactionOpen {
		return nil, kerr.InvalidTxnState.Code
	}
	return t, 0
}

// add indexes an id and appends it to the uncompleted or the idle list.
func (ts *Transactions) add(t *TransactionalID) {
	ts.byName[t.Name] = t
	ts.nameBytes += len(t.Name)
	if t.Uncompleted() {
		ts.byNumber[t.Current.Number] = t
		t.place = ts.uncompleted.PushBack(t)
	} else {
		t.place = ts.idle.PushBack(t)
	}
}

// use postpones an id's expiry.
func (ts *Transactions) use(t *TransactionalID, clockMs int64) {
	t.usedMs = clockMs
	if !t.Uncompleted() {
		ts.idle.MoveToBack(t.place)
	}
}

// forgetWhile forgets the longest unused ids as long as due says so, and returns their number.
func (ts *Transactions) forgetWhile(due func(*TransactionalID) bool) (n int) {
	for ; n < forgetAtOnce && ts.idle.Len() > 0 && due(ts.idle.Front().Value.(*TransactionalID)); n++ {
		t := ts.idle.Remove(ts.idle.Front()).(*TransactionalID)
		delete(ts.byName, t.Name)
		ts.nameBytes -= len(t.Name)
	}
	return n
}

// makeRoom evicts idle ids so that a new one fits the limit. It fails if every id has an uncompleted transaction.
func (ts *Transactions) makeRoom(id string, limit int32) (forgotten int, ok bool) {
	full := func(*TransactionalID) bool {
		return len(ts.byName) >= int(limit) || int64(ts.nameBytes+len(id)) > int64(limit)*meanIDBytes+MaxTransactionalID
	}
	forgotten = ts.forgetWhile(full)
	return forgotten, forgotten == forgetAtOnce || !full(nil)
}

// beginTransaction opens a transaction with the next number and turn (see partlog.Writer).
func (ts *Transactions) beginTransaction(env Env, t *TransactionalID, nowMs int64) {
	next := partlog.Transaction{Number: ts.NextNumber(env.Recovery), Producer: t.Current.Producer, Turn: t.Current.Turn + 1}
	// After a recovery brokers may have seen later turns than the catalog.
	if t.Current.Number == 0 || next.Turn == partlog.Turns || t.Current.Number>>counterBits != next.Number>>counterBits {
		next.Writer = ts.NextWriter(env.Seed, env.Recovery)
	}
	t.State = TransactionOpen
	t.Current = next
	t.Outcome = partlog.Undecided
	t.BeganMs = nowMs
	t.Handover &^= Committed | Aborted
	ts.idle.Remove(t.place)
	ts.lastNumber = next.Number
	ts.byNumber[next.Number] = t
	t.place = ts.uncompleted.PushBack(t)
}

// fence aborts the open transaction and bumps the epoch. heir is the producer that may still request the new epoch.
func (t *TransactionalID) fence(heir ProducerEpoch) {
	t.State = TransactionPrepared
	t.Outcome = partlog.Abort
	t.before = heir
	t.Epoch++ // no transaction begins in the last epoch
}

// end notes that a prepared transaction has its markers.
func (ts *Transactions) end(env Env, t *TransactionalID) {
	env.Consumers.Unstage(t.offsets)
	t.State = TransactionCompleted
	t.BeganMs = 0
	t.Partitions = nil
	t.offsets = nil
	t.usedMs = env.ClockMs
	delete(ts.byNumber, t.Current.Number)
	ts.uncompleted.Remove(t.place)
	t.place = ts.idle.PushBack(t)
}

// CommitOpen commits open transactions with their staged offsets, after a lost quorum has taken the decisions from the catalog.
func (ts *Transactions) CommitOpen(env Env, numbers []uint64) {
	for _, number := range numbers {
		if t := ts.byNumber[number]; t != nil && t.State == TransactionOpen {
			t.commit(env)
		}
	}
}

// commit decides that the open transaction commits.
func (t *TransactionalID) commit(env Env) {
	t.State = TransactionPrepared
	t.Outcome = partlog.Commit
	env.Consumers.CommitStaged(env.Env, t.offsets)
}

// Recover aborts all open transactions after a lost quorum.
func (ts *Transactions) Recover() {
	for t := range ts.Uncompleted() {
		if t.State == TransactionOpen {
			t.fence(t.ProducerEpoch)
		}
	}
}

func (ts *Transactions) noteDifferences(more []string, clockMs int64) {
	if room := maxDifferences - len(ts.Differences); len(more) > 0 && room > 0 {
		ts.Differences = slices.Concat(ts.Differences, more[:min(len(more), room)])
		ts.differencesMs = clockMs
	}
}
