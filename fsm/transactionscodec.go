package fsm

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lockstep/fsm/partlog"
)

// The commands of clients about transactions are binary: they are frequent, and names may have any bytes.
// Each begins with its requester: id, producer id (8 bytes), epoch, connection (8 bytes), accepted index.
//
// The catalog's transactions in a state, from TransactionLevel on:
//
//	on, why off, settled recovery number, last number, order of the last staged offset
//	differences, and the clock of the last one
//	count of ids: those with an unended transaction by number, then the others by their last use; each:
//	  name, producer id, epoch, both plus 1 of who may ask again, recovery number, timeout, clock of its last use
//	  for requests, then for offsets: index, and unless it is 0 the connection (8 bytes)
//	  state, twice its Handover plus 1 if it has had a transaction, plus 64 if that has timed out;
//	  then number, broker producer, turn, outcome
//	  if that has not ended: time of its begin, partitions, consumer groups with their offsets, order and
//	  leader epochs as in offsetscodec.go

const (
	minTransactionalIDSize = 13
	minTPSize              = 2
	timedOutBit            = 6 // of an id's flags, above its Handover
)

func (by *Requester) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(appendString(b, by.ID), uint64(by.Producer))
	b = binary.AppendUvarint(b, uint64(uint16(by.Epoch)))
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(b, by.Connection), by.Accepted)
}

func (r *stateReader) requester() Requester {
	return Requester{r.String("transactional id"), ProducerEpoch{int64(r.Uint64("producer id")), int16(r.Number("epoch", math.MaxUint16))},
		r.Uint64("connection"), r.Number("accepted index", math.MaxUint64)}
}

func appendTransactionPartitions(b []byte, all []TP) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for _, tp := range all {
		b = appendTP(b, tp)
	}
	return b
}

func (r *stateReader) transactionPartitions() (all []TP) {
	for range r.Each("partitions", minTPSize) {
		all = append(all, TP{r.Number("topic", math.MaxUint64), r.Int31("partition")})
	}
	return all
}

// Command encodes the command.
func (a *InitProducer) Command() Command {
	return Command{Kind: KindInitProducer, Body: appendNumbers(a.appendTo(nil), int64(max(a.TimeoutMs, 0)), a.Unused, int64(a.MaxIDs))}
}

func decodeInitProducer(body []byte) (any, error) {
	r := newReader(body)
	return r.command(&InitProducer{r.requester(), r.Int31("timeout"), r.Int63("unused producer id"), r.Int31("limit of ids")})
}

// Command encodes the command.
func (a *AddToTransaction) Command() Command {
	b := appendTransactionPartitions(appendNumbers(a.appendTo(nil), max(a.NowMs, 0)), a.Partitions)
	return Command{Kind: KindAddToTransaction, Body: appendStrings(b, a.Groups)}
}

func decodeAddToTransaction(body []byte) (any, error) {
	r := newReader(body)
	return r.command(&AddToTransaction{r.requester(), r.Int63("time"), r.transactionPartitions(), r.Strings("consumer groups")})
}

// Command encodes the command.
func (a *DecideTransaction) Command() Command {
	b := append(a.appendTo(nil), flag(a.Commit))
	if a.Raises {
		b = appendNumbers(b, a.Unused)
	}
	return Command{Kind: KindDecideTransaction, Body: b}
}

func decodeDecideTransaction(body []byte) (any, error) {
	r := newReader(body)
	a := &DecideTransaction{Requester: r.requester(), Commit: r.Flag("commit")}
	if a.Raises = len(r.Rest) > 0; a.Raises {
		a.Unused = r.Int63("unused producer id")
	}
	return r.command(a)
}

// Command encodes the command.
func (a *StageOffsets) Command() Command {
	b := appendString(binary.AppendUvarint(a.appendTo(nil), a.Term), a.Group)
	b = binary.AppendUvarint(b, uint64(len(a.Offsets)))
	for _, o := range a.Offsets {
		b = appendCommitted(b, o.TP, o.Offset, o.Metadata)
	}
	return Command{Kind: KindStageOffsets, Body: appendEpochs(b, a.Offsets)}
}

func decodeStageOffsets(body []byte) (any, error) {
	r := newReader(body)
	a := &StageOffsets{Requester: r.requester(), Term: r.Number("term", math.MaxUint64), Group: r.String("consumer group")}
	for range r.Each("offsets", minCommittedSize) {
		var o OffsetToCommit
		o.TP, o.Offset, o.Metadata = r.committed()
		a.Offsets = append(a.Offsets, o)
	}
	r.leaderEpochs(a.Offsets)
	return r.command(a)
}

func (c *Catalog) appendTransactions(b []byte) []byte {
	ts := c.Transactions
	b = appendNumbers(appendString(append(b, flag(ts.On)), ts.WhyOff), int64(ts.Settled), int64(ts.lastNumber), int64(ts.lastStaged))
	b = appendNumbers(appendStrings(b, ts.Differences), ts.differencesMs, int64(len(ts.byName)))
	for t := range idsOf(&ts.unended) {
		b = t.appendUnended(t.appendTo(b), c)
	}
	for t := range idsOf(&ts.idle) {
		b = t.appendTo(b)
	}
	return b
}

func (t *TransactionalID) appendTo(b []byte) []byte {
	b = appendNumbers(appendString(b, t.Name), t.Producer, int64(t.Epoch))
	b = binary.AppendUvarint(b, uint64(t.before.Producer)+1)
	b = appendNumbers(b, int64(t.before.Epoch)+1, int64(t.recovery), int64(t.TimeoutMs), t.usedMs)
	for _, last := range []lastRequest{t.requests, t.staging} {
		if b = binary.AppendUvarint(b, last.index); last.index > 0 {
			b = binary.LittleEndian.AppendUint64(b, last.connection)
		}
	}
	if b = append(b, byte(t.State), flag(t.timedOut)<<timedOutBit|byte(t.Handover)<<1|flag(t.Current.Number > 0)); t.Current.Number > 0 {
		b = append(t.Current.appendTo(b), byte(t.Outcome))
	}
	return b
}

func (t *TransactionalID) appendUnended(b []byte, c *Catalog) []byte {
	b = appendNumbers(appendTransactionPartitions(appendNumbers(b, t.BeganMs), t.Partitions), int64(len(t.offsets)))
	for _, group := range slices.Sorted(maps.Keys(t.offsets)) {
		offsets := t.offsets[group]
		b = appendNumbers(appendString(b, group), int64(len(offsets)))
		for _, tp := range slices.SortedFunc(maps.Keys(offsets), TP.Compare) {
			o := offsets[tp]
			b = c.appendEpoch(binary.AppendUvarint(appendCommitted(b, tp, o.Offset, o.Metadata), o.order), o.LeaderEpoch)
		}
	}
	return b
}

// catalogTransactions reads what appendTransactions wrote into the group's catalog.
func (r *stateReader) catalogTransactions(g *Group) {
	ts := g.Catalog.Transactions
	ts.On, ts.WhyOff, ts.Settled = r.Flag("switch"), r.String("reason"), int16(r.Number("settled recovery", uint64(g.Recovery)))
	ts.lastNumber = r.Number("last transaction", uint64(g.Recovery)<<counterBits|1<<(counterBits-1))
	ts.lastStaged = uint64(r.Int62("last staged offset"))
	ts.Differences, ts.differencesMs = r.Strings("differences"), r.clock("difference", g.ClockMs)
	var staged []*stagedOffset
	last := uint64(0)
	for range r.Each("transactional ids", minTransactionalIDSize) {
		t := r.transactionalID(g)
		if t.Unended() {
			if t.Current.Number <= last || ts.idle.Len() > 0 {
				r.Fail("transaction %d is out of order", t.Current.Number)
			}
			last, staged = t.Current.Number, r.unended(g.Catalog, t, staged)
		}
		if ts.byName[t.Name] != nil {
			r.Fail("a transactional id is there twice")
		}
		ts.add(t)
	}
	slices.SortFunc(staged, func(a, b *stagedOffset) int { return cmp.Compare(a.order, b.order) })
	for i, o := range staged {
		if i > 0 && o.order == staged[i-1].order {
			r.Fail("two offsets were staged at once")
		}
		ts.stage(o)
	}
}

func (r *stateReader) transactionalID(g *Group) *TransactionalID {
	t := &TransactionalID{Name: r.String("transactional id"), ProducerEpoch: ProducerEpoch{r.Int63("producer id"), r.Int15("epoch")}}
	t.before = ProducerEpoch{int64(r.Number("producer id before", math.MaxInt64+1) - 1), int16(r.Number("epoch before", math.MaxInt16+1) - 1)}
	t.recovery, t.TimeoutMs, t.usedMs = r.Int15("recovery number"), r.Int31("timeout"), r.clock("transactional id", g.ClockMs)
	for _, last := range []*lastRequest{&t.requests, &t.staging} {
		if last.index = r.Number("index of a request", g.Index); last.index > 0 {
			last.connection = r.Uint64("connection")
		}
	}
	t.State = TransactionState(r.Number("state of a transaction", uint64(TransactionEnded)))
	flags := r.Number("flags of a transactional id", 1<<timedOutBit|uint64(allHandovers)<<1|1)
	t.timedOut = flags>>timedOutBit != 0
	if t.Handover = Handover(flags>>1) & allHandovers; flags&1 != 0 {
		t.Current, t.Outcome = r.transaction(), r.outcome()
	}
	open := t.State == TransactionOpen
	switch {
	case t.Current.Number > g.Catalog.Transactions.lastNumber, t.Current.Number == 0 && t.State != TransactionEmpty:
		r.Fail("transaction %d was not given out", t.Current.Number)
	case t.Current.Number > 0 && open != (t.Outcome == partlog.Undecided), open && t.Epoch == lastEpoch:
		r.Fail("transaction %d has state %d, outcome %d and epoch %d", t.Current.Number, t.State, t.Outcome, t.Epoch)
	case t.timedOut && (g.Catalog.FeatureLevel < MajorityLevel || t.Outcome != partlog.Abort || t.before.Producer < 0 || t.before.Epoch < 0):
		r.Fail("transaction %d cannot have timed out", t.Current.Number)
	}
	return t
}

// unended reads what appendUnended wrote. It appends the offsets to staged.
func (r *stateReader) unended(c *Catalog, t *TransactionalID, staged []*stagedOffset) []*stagedOffset {
	t.BeganMs, t.Partitions = r.Int63("begin of a transaction"), r.transactionPartitions()
	for i := 1; i < len(t.Partitions); i++ {
		if t.Partitions[i-1].Compare(t.Partitions[i]) >= 0 {
			r.Fail("the partitions of transaction %d are not sorted", t.Current.Number)
		}
	}
	last := ""
	for i := range r.Each("consumer groups of a transaction", 2) {
		group := r.String("consumer group")
		if i > 0 && group <= last || len(group) > MaxGroupID {
			r.Fail("the consumer groups of transaction %d are not sorted, or a name is too long", t.Current.Number)
		}
		last = group
		t.addGroup(group)
		for j := range r.Each("staged offsets", minCommittedSize+1) {
			o := &stagedOffset{group: group, owner: t}
			o.TP, o.Offset, o.Metadata = r.committed()
			o.order, o.LeaderEpoch = r.Number("order of a staged offset", c.Transactions.lastStaged), r.keptEpoch(c)
			if c.checkOffset(&o.OffsetToCommit) != 0 || j > 0 && staged[len(staged)-1].TP.Compare(o.TP) >= 0 {
				r.Fail("the staged offset of %s cannot be committed, or is out of order", o.TP)
			}
			staged = append(staged, o)
		}
	}
	return staged
}
