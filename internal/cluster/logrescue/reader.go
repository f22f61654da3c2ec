package logrescue

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

var errEnd = errors.New("all entries are read")

// raftLog is the log of one Raft group on this node.
type raftLog interface {
	// Entry returns nil for an entry without commands.
	Entry(index uint64) ([]byte, error)
	Checkpoint() (*fsm.Group, error)
}

// found is a batch within a lost offset range, or a marker that may end the batch's transaction, in the broker's format.
type found struct {
	TP        fsm.TP `json:"tp"`
	Batch     []byte `json:"batch"`
	Uncertain bool   `json:"uncertain,omitempty"` // see fsm.Lookback.Uncertain
}

// reader finds the batches of many losses in one Raft log. One goroutine uses it at a time.
type reader struct {
	log        raftLog
	losses     map[fsm.TP]fsm.Loss
	next, last uint64
	spooled    spooled // read before the entries

	state       *fsm.Group    // for the entries after the checkpoint
	lookback    *fsm.Lookback // for those up to it
	truncations map[fsm.TP][]fsm.Result
}

// newReader reads the entries from first to last, which are committed.
func newReader(ctx context.Context, log raftLog, first, last uint64, losses []fsm.Loss) (*reader, error) {
	state, err := log.Checkpoint()
	if err != nil {
		return nil, err
	}
	if first == 1 {
		state = fsm.NewGroup(state.ID)
	}

	r := &reader{log: log, losses: make(map[fsm.TP]fsm.Loss), next: state.Index + 1, last: last, state: state}
	var earlier []fsm.TP
	for _, l := range losses {
		r.losses[l.TP] = l
		if p := state.Partitions[l.TP]; p != nil && p.NextOffset > l.From {
			earlier = append(earlier, l.TP)
		}
	}

	if err := r.findTruncations(ctx); err != nil {
		return nil, err
	}
	if len(earlier) == 0 || first > state.Index {
		return r, nil
	}

	r.next = first
	r.lookback, err = fsm.LookBack(state, earlier, r.entries(ctx, first, state.Index))
	return r, err
}

func (r *reader) entries(ctx context.Context, first, last uint64) fsm.Entries {
	return func(visit func(uint64, []byte) error) error {
		for index := first; index <= last && ctx.Err() == nil; index++ {
			data, err := r.log.Entry(index)
			if err == nil && data != nil {
				err = visit(index, data)
			}
			if err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}

// findTruncations reads ahead, because a truncation discards batches from earlier entries.
func (r *reader) findTruncations(ctx context.Context) error {
	ahead, err := fsm.DecodeGroup(r.state.Encode())
	if err != nil {
		return err
	}

	r.truncations = make(map[fsm.TP][]fsm.Result)
	return r.entries(ctx, r.state.Index+1, r.last)(func(index uint64, data []byte) error {
		applied, err := ahead.Apply(index, data)
		for _, result := range applied.Results {
			if result.Kind == fsm.KindTruncate && result.Verdict == fsm.Done {
				r.truncations[result.TP] = append(r.truncations[result.TP], result)
			}
		}
		return err
	})
}

// read returns the lost batches in the next entry, and errEnd after the last entry.
func (r *reader) read() (all []found, err error) {
	if it, err := r.spooled.next(); err == nil {
		return r.appendIfLost(nil, it, it.Base, false), nil
	} else if !errors.Is(err, errEnd) {
		return nil, err
	}

	index := r.next
	if index > r.last {
		return nil, errEnd
	}
	r.next++

	data, err := r.log.Entry(index)
	if err != nil || data == nil {
		return nil, err
	}

	if index <= r.state.Index {
		items, err := r.lookback.Apply(index, data)
		for _, it := range items {
			all = r.appendIfLost(all, it, r.lookback.LowestBase(it), r.lookback.Uncertain(it.TP))
		}
		return all, err
	}

	applied, err := r.state.Apply(index, data)
	for _, it := range applied.Items {
		all = r.appendIfLost(all, it, it.Base, false)
	}
	return all, err
}

func (r *reader) appendIfLost(all []found, it fsm.Item, lowestBase int64, uncertain bool) []found {
	l, wanted := r.losses[it.TP]
	below := it.End() <= l.From && !uncertain
	above := lowestBase >= l.To && it.Kind != partlog.Marker
	truncated := slices.ContainsFunc(r.truncations[it.TP], func(t fsm.Result) bool {
		return it.Command.Before(t.At) && lowestBase >= t.BaseOffset
	})
	if !wanted || below || above || truncated {
		return all
	}

	head, body := it.Wire(it.TP.Topic)
	binary.BigEndian.PutUint64(head[:], uint64(max(it.Base, 0)))
	return append(all, found{TP: it.TP, Batch: slices.Concat(head[:], body), Uncertain: uncertain})
}
