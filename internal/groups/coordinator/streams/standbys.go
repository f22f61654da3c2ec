package streams

import (
	"slices"

	"lockstep/fsm"
)

// When a process stops, its active tasks are divided evenly among the other members. Those members already have the tasks' state only
// if the standbys of these tasks were divided evenly too. Standbys are therefore balanced separately for each process.

// standbySet holds the standbys for the active tasks of one process.
type standbySet struct {
	unplacedTasks []fsm.TP // lists an active task once for each standby that it still needs
	placedCounts  map[*thread]int
	quota         int // how many standbys of the set each member of another process should get
	extra         int // how many members may get one more than the quota
}

// assignStandby assigns the given number of standbys to each task. total is the group's number of active and standby tasks.
func (a *assignor) assignStandby(tasks []fsm.TP, standbys, total int) {
	if standbys == 0 {
		return
	}

	// Moving a standby means restoring its store. Standbys therefore move only if an active task has moved, or a member is idle.
	keepAll := !a.activeMoved && a.busyMembers >= min(len(a.threads), total)
	sets := a.standbySets(tasks, standbys)
	for _, s := range sets {
		a.keepStandbys(s, func(t *thread) bool { return keepAll || s.placedCounts[t] < s.quota })
	}

	maxLoad := (total + len(a.threads) - 1) / len(a.threads)
	for _, s := range sets {
		a.keepStandbys(s, func(t *thread) bool { return s.placedCounts[t] == s.quota && s.extra > 0 && len(t.Target) < maxLoad })
	}

	byLoad := newQueue(a.processes)
	for _, s := range sets {
		a.spreadStandbys(s, byLoad)
	}
}

// standbySets returns a set for each process. It requires at least two processes, and that no standby is assigned yet.
func (a *assignor) standbySets(tasks []fsm.TP, standbys int) (sets []*standbySet) {
	owners := make(map[fsm.TP]*process)
	for _, t := range a.threads {
		for _, task := range t.Target {
			owners[task] = t.process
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
		sets = append(sets, &standbySet{unplacedTasks: wanted[p], placedCounts: make(map[*thread]int), quota: n / others, extra: n % others})
	}
	return sets
}

// keepStandbys assigns standbys to members that already have the task's state, if hasRoom allows it.
func (a *assignor) keepStandbys(s *standbySet, hasRoom func(*thread) bool) {
	s.unplacedTasks = slices.DeleteFunc(s.unplacedTasks, func(task fsm.TP) bool {
		for _, t := range slices.Concat(a.previousOwners[task], a.previousOwners[standbyOf(task)]) {
			if hasRoom(t) && !a.isHosted[placement{task, t.process}] {
				a.placeStandby(s, t, task)
				return true
			}
		}
		return false
	})
}

func (a *assignor) placeStandby(s *standbySet, t *thread, task fsm.TP) {
	a.assign(t, standbyOf(task))
	s.placedCounts[t]++
	if s.placedCounts[t] > s.quota {
		s.extra--
	}
}

// spreadStandbys gives each remaining standby to the member with the fewest standbys of this set. A tie goes to the least loaded.
func (a *assignor) spreadStandbys(s *standbySet, byLoad *queue) {
	for t, n := range s.placedCounts {
		t.standbysOfSet = n
		byLoad.update(t)
	}

	for _, task := range s.unplacedTasks {
		t := a.leastLoadedWithout(task, byLoad)
		a.placeStandby(s, t, task)
		t.standbysOfSet++
		byLoad.update(t)
	}

	for t := range s.placedCounts {
		t.standbysOfSet = 0
		byLoad.update(t)
	}
}
