package streams

import (
	"slices"

	"lockstep/fsm"
)

// When a process stops, the other members take even shares of its active tasks. They have the state of those tasks only if they
// had even shares of its standby tasks.

// standbySet is the standby tasks for the active tasks of one process.
type standbySet struct {
	unplaced []fsm.TP // an active task, once for each standby that it lacks
	placed   map[*thread]int
	even     int // the share of each member of another process
	extra    int // how many members may have one more
}

// assignStandby gives each task so many standbys. total counts the active and standby tasks of the group.
func (a *assignor) assignStandby(tasks []fsm.TP, standbys, total int) {
	if standbys == 0 {
		return
	}

	// Each move restores a store, so standbys move only with active tasks, or for a member without work.
	stay := !a.moved && a.busy >= min(len(a.threads), total)
	sets := a.standbySets(tasks, standbys)
	for _, s := range sets {
		a.keepStandbys(s, func(t *thread) bool { return stay || s.placed[t] < s.even })
	}

	most := (total + len(a.threads) - 1) / len(a.threads)
	for _, s := range sets {
		a.keepStandbys(s, func(t *thread) bool { return s.placed[t] == s.even && s.extra > 0 && len(t.Target) < most })
	}

	free := newQueue(a.processes)
	for _, s := range sets {
		a.spreadStandbys(s, free)
	}
}

// standbySets returns a set for each process. There must be two processes, and the targets must have only active tasks.
func (a *assignor) standbySets(tasks []fsm.TP, standbys int) (sets []*standbySet) {
	owners := make(map[fsm.TP]*process)
	for _, t := range a.threads {
		for _, task := range t.Target {
			owners[task] = t.of
		}
	}

	wanted := make(map[*process][]fsm.TP)
	for _, task := range tasks {
		p := owners[task]
		for range standbys {
			wanted[p] = append(wanted[p], task)
		}
	}

	for _, p := range a.processes {
		n := len(wanted[p])
		others := len(a.threads) - len(p.threads)
		sets = append(sets, &standbySet{unplaced: wanted[p], placed: make(map[*thread]int), even: n / others, extra: n % others})
	}
	return sets
}

// keepStandbys places standbys at the members that have their state, and room.
func (a *assignor) keepStandbys(s *standbySet, hasRoom func(*thread) bool) {
	s.unplaced = slices.DeleteFunc(s.unplaced, func(task fsm.TP) bool {
		for _, t := range slices.Concat(a.had[task], a.had[standbyOf(task)]) {
			if hasRoom(t) && !a.copies[placement{task, t.of}] {
				a.placeStandby(s, t, task)
				return true
			}
		}
		return false
	})
}

func (a *assignor) placeStandby(s *standbySet, t *thread, task fsm.TP) {
	a.give(t, standbyOf(task))
	s.placed[t]++
	if s.placed[t] > s.even {
		s.extra--
	}
}

// spreadStandbys gives each remaining standby to the member with the fewest of this set, and among those to the least loaded.
func (a *assignor) spreadStandbys(s *standbySet, free *queue) {
	for t, n := range s.placed {
		t.backs = n
		free.update(t)
	}

	for _, task := range s.unplaced {
		t := a.firstFor(task, free)
		a.placeStandby(s, t, task)
		t.backs++
		free.update(t)
	}

	for t := range s.placed {
		t.backs = 0
		free.update(t)
	}
}
