package sharestate

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// Numbers are uvarints, and strings have their length before them.
//
//	key     topic, partition, string share group
//	epoch   the state epoch: recovery number, index
//	runs    count; of each: distance from the end of the one before, length, delivery count
//	drop    key, epoch, term
//	open    as drop, then the start
//	update  as drop, then runs, then the runs of dead letters if there are any
//	state   count of share-partitions, sorted by key; of each: key, epoch, start, deleted offsets, runs,
//	        and from state version 15 on the runs of dead letters

const (
	minRunSize            = 3
	minSharePartitionSize = 8
)

func (s StateEpoch) AppendTo(b []byte) []byte {
	return binary.AppendUvarint(codec.AppendNumbers(b, int64(s.Recovery)), s.Index)
}

// ReadStateEpoch reads what AppendTo wrote.
func ReadStateEpoch(r *codec.Reader) StateEpoch {
	return StateEpoch{r.Int15("recovery number"), r.Number("state epoch", math.MaxUint64)}
}

func (k Key) appendTo(b []byte) []byte { return codec.AppendString(k.TP.AppendTo(b), k.Group) }

func readKey(r *codec.Reader) Key { return Key{TP: partlog.ReadTP(r), Group: r.String("share group")} }

// Compare orders keys by partition, then by share group.
func (k Key) Compare(o Key) int { return cmp.Or(k.TP.Compare(o.TP), cmp.Compare(k.Group, o.Group)) }

func (h *Head) encode() []byte {
	return binary.AppendUvarint(h.StateEpoch.AppendTo(h.appendTo(nil)), h.Term)
}

func readHead(r *codec.Reader) Head {
	return Head{readKey(r), ReadStateEpoch(r), r.Number("term", math.MaxUint64)}
}

func appendRuns(b []byte, runs []Run) []byte {
	b = codec.AppendNumbers(b, int64(len(runs)))
	at := int64(0)
	for _, r := range runs {
		b = codec.AppendNumbers(b, r.First-at, r.End-r.First, int64(r.Count))
		at = r.End
	}
	return b
}

func readRuns(r *codec.Reader) (runs []Run) {
	at := int64(0)
	step := func(what string) int64 {
		at += int64(r.Number(what, uint64(math.MaxInt64-at)))
		return at
	}
	for range r.Each("runs", minRunSize) {
		run := Run{step("distance of a run"), step("length of a run"), r.Int15("delivery count")}
		if run.First == run.End || run.Count == 0 {
			r.Fail("an empty run")
		}
		runs = append(runs, run)
	}
	return runs
}

// Body implements Command.
func (a *Open) Body() []byte { return codec.AppendNumbers(a.encode(), a.Start) }

// Body implements Command.
func (a *Update) Body() []byte {
	b := appendRuns(a.encode(), a.Runs)
	if len(a.DeadLetters) > 0 {
		b = appendRuns(b, a.DeadLetters)
	}
	return b
}

// Body implements Command.
func (a *Drop) Body() []byte { return a.encode() }

// ReadOpen reads what Body wrote.
func ReadOpen(r *codec.Reader) *Open { return &Open{readHead(r), r.Int63("start")} }

// ReadUpdate reads what Body wrote.
func ReadUpdate(r *codec.Reader) *Update {
	a := &Update{Head: readHead(r), Runs: readRuns(r)}
	if r.Err != nil || len(r.Rest) == 0 {
		return a
	}

	a.DeadLetters = readRuns(r)
	if len(a.DeadLetters) == 0 {
		r.Fail("an empty list of dead letters")
	}
	return a
}

// ReadDrop reads what Body wrote.
func ReadDrop(r *codec.Reader) *Drop { return &Drop{readHead(r)} }

// Size estimates the bytes of AppendTo. It errs on the high side.
func (qs SharePartitions) Size() (n int) {
	for k, q := range qs.All() {
		n += 64 + len(k.Group) + 12*(len(q.Runs)+len(q.DeadLetters))
	}
	return n
}

// AppendTo encodes all share-partitions.
func (qs SharePartitions) AppendTo(b []byte, withDeadLetters bool) []byte {
	all := maps.Collect(qs.All())
	b = codec.AppendNumbers(b, int64(len(all)))
	for _, k := range slices.SortedFunc(maps.Keys(all), Key.Compare) {
		q := all[k]
		b = appendRuns(codec.AppendNumbers(q.StateEpoch.AppendTo(k.appendTo(b)), q.Start, q.Deleted), q.Runs)
		if withDeadLetters {
			b = appendRuns(b, q.DeadLetters)
		}
	}
	return b
}

// Read reads what AppendTo wrote. logOf reports false for a partition that is not open.
func (qs SharePartitions) Read(r *codec.Reader, withDeadLetters bool, logOf func(partlog.TP) (Log, bool)) {
	var last Key
	for i := range r.Each("share-partitions", minSharePartitionSize) {
		k := readKey(r)
		q := &SharePartition{StateEpoch: ReadStateEpoch(r), Start: r.Int63("start"), Deleted: r.Int63("deleted offsets"), Runs: readRuns(r)}
		if withDeadLetters {
			q.DeadLetters = readRuns(r)
		}

		log, open := logOf(k.TP)
		tidy := SharePartition{Start: max(q.Start, log.Start)}
		tidy.raise(q.Runs)
		tidy.updateDeadLetters(q.DeadLetters)
		tidy.truncate(log.End)
		switch {
		case i > 0 && last.Compare(k) >= 0:
			r.Fail("the share-partitions of %s are not sorted", k.TP)
		case !open || tidy.Start != q.Start || !slices.Equal(tidy.Runs, q.Runs) || !slices.Equal(tidy.DeadLetters, q.DeadLetters):
			r.Fail("a share-partition does not fit the log of %s", k.TP)
		}
		qs.put(k, q)
		last = k
	}
}
