package fsm

import (
	"math"
	"slices"

	"lockstep/kafkawire"
)

// Lookback finds the batches of some partitions in the entries before a known state, when the state before those entries
// is gone. It replays them on empty partitions, and counts the offsets back from the known log ends.
//
// What earlier entries did is inferred, so an offset may be wrong. Its items may be saved, but are never served.
type Lookback struct {
	known      *Group
	replayed   *Group
	partitions map[TP]*lookbackPartition
}

type lookbackPartition struct {
	earliest map[int64]kafkawire.Sender // by producer, the batch that comes first in its first epoch
	writers  map[int64]bool             // the broker producers that were seen
	// unseenEnds are the entries that end a transaction whose records, if any, precede the log. Each may have taken an offset.
	unseenEnds []uint64

	start     int64 // the offset at which the entries begin
	uncertain bool
}

// Entries calls visit for each entry with commands, in order. It may be called several times.
type Entries func(visit func(index uint64, data []byte) error) error

// LookBack studies the entries that lead up to a known state, which has the partitions. Then they may be given to Apply.
func LookBack(known *Group, partitions []TP, entries Entries) (*Lookback, error) {
	l := &Lookback{known: known, partitions: make(map[TP]*lookbackPartition)}
	for _, tp := range partitions {
		l.partitions[tp] = &lookbackPartition{earliest: make(map[int64]kafkawire.Sender), writers: make(map[int64]bool)}
	}

	err := entries(func(index uint64, data []byte) error { return eachCommand(index, data, l.study) })
	if err == nil {
		err = l.replay(entries)
	}
	if err == nil && l.markUncertain() {
		err = l.replay(entries)
	}
	if err != nil {
		return nil, err
	}

	for tp, p := range l.partitions {
		p.start = known.Partitions[tp].NextOffset - l.replayed.Partitions[tp].NextOffset
	}
	l.reset()
	return l, nil
}

func eachCommand(index uint64, data []byte, visit func(at LogPosition, args any)) error {
	_, cmds, err := DecodeEntry(data)
	if err != nil {
		return err
	}

	for i, c := range cmds {
		args, err := decodeCommand(c)
		if err != nil {
			return err
		}
		visit(LogPosition{Index: index, Nth: i}, args)
	}
	return nil
}

// sendersOf returns no sender unless the command appends records.
func sendersOf(args any) (tp TP, senders []kafkawire.Sender) {
	switch a := args.(type) {
	case appendArgs:
		return a.tp, []kafkawire.Sender{a.batch.Sender()}
	case *appendInTransactionArgs:
		return sendersOf(a.appendArgs)
	case *mergedArgs:
		for i := range a.parts() {
			senders = append(senders, a.sender(i))
		}
		return a.tp, senders
	}
	return TP{}, nil
}

func (l *Lookback) study(at LogPosition, args any) {
	tp, senders := sendersOf(args)
	if p := l.partitions[tp]; p != nil {
		p.noteSenders(senders)
	}

	switch a := args.(type) {
	case *appendInTransactionArgs:
		if p := l.partitions[tp]; p != nil {
			p.writers[a.Producer] = true
		}
	case *EndTransaction:
		for _, tp := range a.Partitions {
			if p := l.partitions[tp]; p != nil && !p.writers[a.Producer] {
				p.writers[a.Producer] = true
				p.unseenEnds = append(p.unseenEnds, at.Index)
			}
		}
	case *Truncate:
		l.setUncertain(a.TP)
	case *ForgetLostBatches:
		l.setUncertain(a.TP)
	}
}

// noteSenders allows for a batch that overtook an earlier one, and was rejected.
func (p *lookbackPartition) noteSenders(senders []kafkawire.Sender) {
	for _, s := range senders {
		first, seen := p.earliest[s.ID]
		if !seen || s.Epoch == first.Epoch && addSequence(first.Sequence, -s.Sequence) < math.MaxInt32/2 {
			p.earliest[s.ID] = s
		}
	}
}

func (l *Lookback) setUncertain(tp TP) {
	if p := l.partitions[tp]; p != nil {
		p.uncertain = true
	}
}

func (l *Lookback) reset() {
	l.replayed = &Group{Partitions: make(map[TP]*Partition)}
	for tp := range l.partitions {
		p := newPartition(tp, "", 0)
		p.forgotProducers = true
		l.replayed.Partitions[tp] = p
	}
}

func (l *Lookback) replay(entries Entries) error {
	l.reset()
	return entries(func(index uint64, data []byte) error {
		_, err := l.Apply(index, data)
		return err
	})
}

// markUncertain finds the partitions whose replay has not led to the known producer state.
func (l *Lookback) markUncertain() (found bool) {
	for tp, replayed := range l.replayed.Partitions {
		known := l.known.Partitions[tp]
		for got := range replayed.producers.newestFirst() {
			agrees := known.mayHaveForgotten(got.id)
			if want := known.producers.get(got.id); want != nil {
				agrees = got.epoch == want.epoch && got.lastSeq == want.lastSeq
			}
			if !agrees {
				l.setUncertain(tp)
				found = true
			}
		}
	}
	return found
}

// Apply returns what the next entry has appended to the partitions.
func (l *Lookback) Apply(index uint64, data []byte) (items []Item, err error) {
	err = eachCommand(index, data, func(at LogPosition, args any) {
		log := gains{l.replayed, at, &items}
		if a, ok := args.(*SkipOffsets); ok {
			l.replayed.skipOffsets(a, log)
		} else if a, ok := args.(*ReserveOffsets); ok {
			l.reserve(a)
		} else if tp, senders := sendersOf(args); senders == nil {
			l.replayed.applyInPartitions(args, log)
		} else if p := l.partitions[tp]; p != nil {
			p.expect(l.replayed.Partitions[tp], senders)
			l.replayed.apply(0, args, log)
		}
	})

	items = slices.DeleteFunc(items, Item.IsGap) // the fillers move later offsets, and are not worth saving
	for i := range items {
		items[i].Base += l.partitions[items[i].TP].start
	}
	return items, err
}

// reserve reserves as many offsets as the command did, because the replayed partitions count from 0.
func (l *Lookback) reserve(a *ReserveOffsets) {
	for _, r := range a.Reservations {
		if p := l.replayed.Partitions[r.TP]; p != nil && mayReserve(r.From, r.To) {
			p.ReservedEnd = max(p.ReservedEnd, p.NextOffset+r.To-r.From)
		}
	}
}

// expect lets a new producer begin with its earliest batch. An uncertain partition takes every batch.
func (p *lookbackPartition) expect(replayed *Partition, senders []kafkawire.Sender) {
	for _, s := range senders {
		switch known := replayed.KnowsProducer(s.ID); {
		case p.uncertain && known:
			replayed.forgetProducer(s.ID)
		case !p.uncertain && !known:
			before := p.earliest[s.ID]
			before.Sequence = addSequence(before.Sequence, -1)
			before.Count = 1
			replayed.judge(before, 0, 0)
		}
	}
}

// Uncertain reports whether a partition's items include batches that were rejected, repeated or truncated. Their offsets
// may then be too low by any amount.
func (l *Lookback) Uncertain(tp TP) bool { return l.partitions[tp].uncertain }

// LowestBase returns the offset that an item has if every transaction from before the log had records in its partition.
func (l *Lookback) LowestBase(it Item) int64 {
	base := it.Base
	for _, index := range l.partitions[it.TP].unseenEnds {
		if index >= it.Command.Index {
			base--
		}
	}
	return base
}
