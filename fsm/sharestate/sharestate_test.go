package sharestate

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

var head = Head{Key: Key{"g", partlog.TP{Topic: 1}}, StateEpoch: StateEpoch{0, 5}, Term: 2}

func read(raw []byte, log Log) (SharePartitions, error) {
	return codec.ReadWhole(raw, func(r *codec.Reader) SharePartitions {
		qs := make(SharePartitions)
		qs.Read(r, true, func(partlog.TP) (Log, bool) { return log, true })
		return qs
	})
}

// Runs say what a count for each offset would say, through state updates, deletions, truncations and snapshots.
func TestQueueEqualsCountsOfEachOffset(t *testing.T) {
	for seed := range uint64(100) {
		rnd, qs, log := rand.New(rand.NewPCG(seed, 0)), make(SharePartitions), Log{}
		var counts []int16
		var deleted int64
		err := qs.Apply(2, log, &Open{head, 0})
		for step := 0; step < 100 && err == nil; step++ {
			counts = append(counts, 0, 0, 0)
			log.End += 3
			switch rnd.IntN(8) {
			case 0:
				for to := min(log.Start+rnd.Int64N(20), log.End); log.Start < to; log.Start++ {
					if counts[log.Start] != Done {
						counts[log.Start], deleted = Done, deleted+1
					}
				}
				qs.Fit(head.TP, log)
			case 1:
				log.End = max(log.End-rnd.Int64N(10), log.Start)
				counts = counts[:log.End]
				qs.Fit(head.TP, log)
			default:
				s := &Update{Head: head}
				for at := rnd.Int64N(log.End); at < log.End && len(s.Runs) < 3; at += rnd.Int64N(4) {
					r := Run{at, min(at+1+rnd.Int64N(6), log.End), []int16{1, 2, Done}[rnd.IntN(3)]}
					for s.Runs = append(s.Runs, r); at < r.End; at++ {
						counts[at] = max(counts[at], r.Count)
					}
				}
				if s, err = codec.ReadWhole(s.Body(), ReadUpdate); err == nil {
					err = qs.Apply(2, log, s)
				}
			}
			q := qs.Get(head.Key)
			for offset, want := range counts {
				got, _ := countAt(new(q.Runs), int64(offset))
				if int64(offset) < q.Start {
					got = Done
				}
				if got != want || int64(offset) == q.Start && got == Done || q.Deleted != deleted || q.Start > log.End {
					t.Fatalf("seed %d, step %d: %+v, want %v and %d deleted", seed, step, q, counts, deleted)
				}
			}
			if err == nil {
				qs, err = read(qs.AppendTo(nil, true), log)
			}
		}
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestStampsAndTerms(t *testing.T) {
	older, recovered, otherTerm := head, head, head
	older.StateEpoch, recovered.StateEpoch, otherTerm.Term = StateEpoch{0, 4}, StateEpoch{1, 1}, 1
	qs, done := make(SharePartitions), []Run{{10, 30, Done}}
	for i, step := range []struct {
		c     Command
		err   error
		start int64 // -1: no queue
	}{
		{&Update{head, done, nil}, errOtherStateEpoch, -1},
		{&Open{head, 0}, nil, 10},
		{&Open{head, 50}, nil, 10},
		{&Open{older, 50}, nil, 10},
		{&Update{older, done, nil}, errOtherStateEpoch, 10},
		{&Update{otherTerm, done, nil}, errOtherTerm, 10},
		{&Update{head, []Run{{10, 101, Done}}, nil}, errBeyondLog, 10},
		{&Update{head, done, nil}, nil, 30},
		{&Open{recovered, 1000}, nil, 100},
		{&Drop{head}, errOtherStateEpoch, 100},
		{&Drop{recovered}, nil, -1},
	} {
		err, start := qs.Apply(2, Log{10, 100}, step.c), int64(-1)
		if len(qs) > 0 {
			start = qs.Get(head.Key).Start
		}
		if !errors.Is(err, step.err) || start != step.start {
			t.Errorf("step %d: start %d, %v; want %d, %v", i, start, err, step.start, step.err)
		}
	}
}

// What can be read has one encoding, and no command makes a state that cannot be read.
func FuzzQueues(f *testing.F) {
	log := Log{10, 100}
	state := SharePartitions{head.TP: {"g": {StateEpoch: head.StateEpoch, Start: 12, Runs: []Run{{14, 20, 1}}}}}.AppendTo(nil, true)
	for _, c := range []Command{&Open{head, 3}, &Update{head, []Run{{5, 15, Done}, {18, 30, 2}}, nil}, &Update{head, nil, []Run{{5, 15, 3}}}, &Drop{head}} {
		f.Add(state, c.Body())
	}
	f.Fuzz(func(t *testing.T, state, body []byte) {
		qs, err := read(state, log)
		if err != nil {
			return
		} else if !bytes.Equal(qs.AppendTo(nil, true), state) {
			t.Fatal("the state is encoded differently")
		}
		apply := func(c Command, err error) {
			if err == nil && qs.Apply(2, log, c) == nil {
				if _, err := read(qs.AppendTo(nil, true), log); err != nil || !bytes.Equal(c.Body(), body) {
					t.Fatalf("after %+v: %v", c, err)
				}
			}
		}
		apply(codec.ReadWhole(body, ReadOpen))
		apply(codec.ReadWhole(body, ReadUpdate))
		apply(codec.ReadWhole(body, ReadDrop))
	})
}
