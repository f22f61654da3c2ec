package txnids

import (
	"encoding/binary"
	"math"

	"lockstep/fsm/codec"
	"lockstep/fsm/consumers"
	"lockstep/fsm/partlog"
)

// The commands of clients about transactions are binary: they are frequent, and names may have any bytes.
// Each begins with its requester: id, producer id (8 bytes), epoch, connection (8 bytes), accepted index.
//
// The catalog's transactions in a state, from TransactionLevel on:
//
//	on, why off, finished recovery number, last number, order of the last staged offset
//	differences, and the clock of the last one
//	count of ids: those with an uncompleted transaction by number, then the others by their last use; each:
//	  name, producer id, epoch, both plus 1 of who may ask again, recovery number, timeout, clock of its last use
//	  for requests, then for offsets: index, and unless it is 0 the connection (8 bytes)
//	  state, twice its Handover plus 1 if it has had a transaction, plus 64 if that has timed out;
//	  then number, broker producer, turn, outcome
//	  if that is not completed: time of its begin, partitions, staged offsets: see consumers/stagedcodec.go

const (
	minTransactionalIDSize = 13
	minTPSize              = 2
	timedOutBit            = 6 // of an id's flags, above its Handover
)

func (by *Requester) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(codec.AppendString(b, by.ID), uint64(by.Producer))
	b = binary.AppendUvarint(b, uint64(uint16(by.Epoch)))
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(b, by.Connection), by.Accepted)
}

func readRequester(r *codec.Reader) Requester {
	return Requester{r.String("transactional id"), ProducerEpoch{int64(r.Uint64("producer id")), int16(r.Number("epoch", math.MaxUint16))},
		r.Uint64("connection"), r.Number("accepted index", math.MaxUint64)}
}

func appendTransactionPartitions(b []byte, all []partlog.TP) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for _, tp := range all {
		b = tp.AppendTo(b)
	}
	return b
}

func readTransactionPartitions(r *codec.Reader) (all []partlog.TP) {
	for range r.Each("partitions", minTPSize) {
		all = append(all, partlog.ReadTP(r))
	}
	return all
}

// Body encodes the command.
func (a *InitProducer) Body() []byte {
	return codec.AppendNumbers(a.appendTo(nil), int64(max(a.TimeoutMs, 0)), a.Unused, int64(a.MaxIDs))
}

// ReadInitProducer reads what Body wrote.
func ReadInitProducer(r *codec.Reader) *InitProducer {
	return &InitProducer{readRequester(r), r.Int31("timeout"), r.Int63("unused producer id"), r.Int31("limit of ids")}
}

// Body encodes the command.
func (a *AddToTransaction) Body() []byte {
	b := appendTransactionPartitions(codec.AppendNumbers(a.appendTo(nil), max(a.NowMs, 0)), a.Partitions)
	return codec.AppendStrings(b, a.Groups)
}

// ReadAddToTransaction reads what Body wrote.
func ReadAddToTransaction(r *codec.Reader) *AddToTransaction {
	return &AddToTransaction{readRequester(r), r.Int63("time"), readTransactionPartitions(r), r.Strings("consumer groups")}
}

// Body encodes the command.
func (a *DecideTransaction) Body() []byte {
	b := append(a.appendTo(nil), codec.Flag(a.Commit))
	if a.Raises {
		b = codec.AppendNumbers(b, a.Unused)
	}
	return b
}

// ReadDecideTransaction reads what Body wrote.
func ReadDecideTransaction(r *codec.Reader) *DecideTransaction {
	a := &DecideTransaction{Requester: readRequester(r), Commit: r.Flag("commit")}
	a.Raises = len(r.Rest) > 0
	if a.Raises {
		a.Unused = r.Int63("unused producer id")
	}
	return a
}

// Body encodes the command.
func (a *StageOffsets) Body() []byte {
	b := codec.AppendString(binary.AppendUvarint(a.appendTo(nil), a.Term), a.Group)
	return consumers.AppendOffsets(b, a.Offsets)
}

// ReadStageOffsets reads what Body wrote.
func ReadStageOffsets(r *codec.Reader) *StageOffsets {
	a := &StageOffsets{Requester: readRequester(r), Term: r.Number("term", math.MaxUint64), Group: r.String("consumer group")}
	a.Offsets = consumers.ReadOffsets(r)
	return a
}

// AppendTo encodes the transactional ids, with the offsets that they have staged.
func (ts *Transactions) AppendTo(b []byte, env Env) []byte {
	b = codec.AppendNumbers(codec.AppendString(append(b, codec.Flag(ts.On)), ts.WhyOff), int64(ts.FinishedRecovery), int64(ts.lastNumber), int64(env.Consumers.LastStaged))
	b = codec.AppendNumbers(codec.AppendStrings(b, ts.Differences), ts.differencesMs, int64(len(ts.byName)))
	for t := range idsOf(&ts.uncompleted) {
		b = t.appendUncompleted(t.appendTo(b), env)
	}
	for t := range idsOf(&ts.idle) {
		b = t.appendTo(b)
	}
	return b
}

func (t *TransactionalID) appendTo(b []byte) []byte {
	b = codec.AppendNumbers(codec.AppendString(b, t.Name), t.Producer, int64(t.Epoch))
	b = binary.AppendUvarint(b, uint64(t.before.Producer)+1)
	b = codec.AppendNumbers(b, int64(t.before.Epoch)+1, int64(t.recovery), int64(t.TimeoutMs), t.usedMs)
	for _, last := range []lastRequest{t.requests, t.staging} {
		b = binary.AppendUvarint(b, last.index)
		if last.index > 0 {
			b = binary.LittleEndian.AppendUint64(b, last.connection)
		}
	}
	b = append(b, byte(t.State), codec.Flag(t.timedOut)<<timedOutBit|byte(t.Handover)<<1|codec.Flag(t.Current.Number > 0))
	if t.Current.Number > 0 {
		b = append(t.Current.AppendTo(b), byte(t.Outcome))
	}
	return b
}

func (t *TransactionalID) appendUncompleted(b []byte, env Env) []byte {
	return t.offsets.AppendTo(appendTransactionPartitions(codec.AppendNumbers(b, t.BeganMs), t.Partitions), env.Env)
}

// Read reads what AppendTo wrote into a new state, and into env.Consumers.
func (ts *Transactions) Read(r *codec.Reader, env Env) {
	ts.On = r.Flag("switch")
	ts.WhyOff = r.String("reason")
	ts.FinishedRecovery = int16(r.Number("settled recovery", uint64(env.Recovery)))
	ts.lastNumber = r.Number("last transaction", uint64(env.Recovery)<<counterBits|1<<(counterBits-1))
	env.Consumers.LastStaged = uint64(r.Int62("last staged offset"))
	ts.Differences = r.Strings("differences")
	ts.differencesMs = r.Clock("difference", env.ClockMs)
	var staged []consumers.Staging
	last := uint64(0)
	for range r.Each("transactional ids", minTransactionalIDSize) {
		t := readTransactionalID(r, env, ts.lastNumber)
		if t.Uncompleted() {
			if t.Current.Number <= last || ts.idle.Len() > 0 {
				r.Fail("transaction %d is out of order", t.Current.Number)
			}
			t.readUncompleted(r, env)
			last = t.Current.Number
			staged = append(staged, t.offsets)
		}
		if ts.byName[t.Name] != nil {
			r.Fail("a transactional id is there twice")
		}
		ts.add(t)
	}
	env.Consumers.Restage(r, staged)
}

func readTransactionalID(r *codec.Reader, env Env, lastNumber uint64) *TransactionalID {
	t := &TransactionalID{Name: r.String("transactional id"), ProducerEpoch: ProducerEpoch{r.Int63("producer id"), r.Int15("epoch")}}
	t.before = ProducerEpoch{int64(r.Number("producer id before", math.MaxInt64+1) - 1), int16(r.Number("epoch before", math.MaxInt16+1) - 1)}
	t.recovery = r.Int15("recovery number")
	t.TimeoutMs = r.Int31("timeout")
	t.usedMs = r.Clock("transactional id", env.ClockMs)
	for _, last := range []*lastRequest{&t.requests, &t.staging} {
		last.index = r.Number("index of a request", env.Index)
		if last.index > 0 {
			last.connection = r.Uint64("connection")
		}
	}
	t.State = TransactionState(r.Number("state of a transaction", uint64(TransactionCompleted)))
	flags := r.Number("flags of a transactional id", 1<<timedOutBit|uint64(allHandovers)<<1|1)
	t.timedOut = flags>>timedOutBit != 0
	t.Handover = Handover(flags>>1) & allHandovers
	if flags&1 != 0 {
		t.Current = partlog.ReadTransaction(r)
		t.Outcome = partlog.ReadOutcome(r)
	}
	open := t.State == TransactionOpen
	mayHaveTimedOut := env.KeepsTimeouts && t.Outcome == partlog.Abort && t.before.Producer >= 0 && t.before.Epoch >= 0
	switch {
	case t.Current.Number > lastNumber, t.Current.Number == 0 && t.State != TransactionEmpty:
		r.Fail("transaction %d was not given out", t.Current.Number)
	case t.Current.Number > 0 && open != (t.Outcome == partlog.Undecided), open && t.Epoch == lastEpoch:
		r.Fail("transaction %d has state %d, outcome %d and epoch %d", t.Current.Number, t.State, t.Outcome, t.Epoch)
	case t.timedOut && !mayHaveTimedOut:
		r.Fail("transaction %d cannot have timed out", t.Current.Number)
	}
	return t
}

func (t *TransactionalID) readUncompleted(r *codec.Reader, env Env) {
	t.BeganMs = r.Int63("begin of a transaction")
	t.Partitions = readTransactionPartitions(r)
	for i := 1; i < len(t.Partitions); i++ {
		if t.Partitions[i-1].Compare(t.Partitions[i]) >= 0 {
			r.Fail("the partitions of transaction %d are not sorted", t.Current.Number)
		}
	}
	t.offsets = env.Consumers.ReadStaging(r, env.Env)
}
