package streams

import (
	"cmp"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// assignor balances the active tasks among the members. It then spreads the standbys of each process's active tasks over the members
// of all other processes. As far as the balance allows, a task stays with its owner or goes to a member that has its state.
type assignor struct {
	threads        []*thread
	processes      []*process
	previousOwners map[fsm.TP][]*thread // the members that had each active or standby task in the previous assignment
	isHosted       map[placement]bool
	busyMembers    int  // how many members had a task before
	activeMoved    bool // some active task could not stay with its previous owner
}

// thread is a member of the group, which is one stream thread. Its Target grows as tasks are assigned.
type thread struct {
	*consumers.ModernMember
	heapIndex
	process       *process
	standbysOfSet int // how many standbys it has from the set that spreadStandbys is placing
}

// process is an instance of the application. It has one state store per task, so it hosts at most one copy of a task.
type process struct {
	heapIndex
	id        string
	threads   loadHeap[*thread]
	taskCount int
}

type placement struct {
	task    fsm.TP // always the active task, even if the process hosts a standby
	process *process
}

// Assign replaces each member's Target, and moves few tasks. The result does not depend on the order of the members.
func (p *Plan) Assign(members []*consumers.ModernMember, standbys int) {
	a := newAssignor(members)
	if !p.Ready() || len(members) == 0 {
		return
	}
	var all, stateful []fsm.TP
	for i := range p.subtopologies {
		for n := range p.taskCount(i) {
			all = append(all, activeTask(i, n))
			if len(p.subtopologies[i].StateChangelogTopics) > 0 {
				stateful = append(stateful, activeTask(i, n))
			}
		}
	}
	a.assignActive(all)
	standbys = min(standbys, len(a.processes)-1)
	a.assignStandby(stateful, standbys, len(all)+standbys*len(stateful))
	for _, m := range members {
		slices.SortFunc(m.Target, fsm.TP.Compare)
	}
}

// TaskCount returns how many active and standby tasks Assign will distribute. It works even before the internal topics exist.
func (p *Plan) TaskCount(members []*consumers.ModernMember, standbys int) (n int) {
	if p.TopologyError != nil || len(members) == 0 {
		return 0
	}
	processes := make(map[string]bool)
	for _, m := range members {
		processes[m.Streams.Process] = true
	}
	for i := range p.inputs {
		n += int(p.taskCount(i))
		if len(p.subtopologies[i].StateChangelogTopics) > 0 {
			n += min(standbys, len(processes)-1) * int(p.taskCount(i))
		}
	}
	return n
}

func newAssignor(members []*consumers.ModernMember) *assignor {
	a := &assignor{previousOwners: make(map[fsm.TP][]*thread), isHosted: make(map[placement]bool)}
	byID := make(map[string]*process)
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b *consumers.ModernMember) int { return cmp.Compare(a.ID, b.ID) }) {
		id := m.Streams.Process
		if byID[id] == nil {
			byID[id] = &process{id: id}
			a.processes = append(a.processes, byID[id])
		}
		t := &thread{ModernMember: m, process: byID[id]}
		a.threads = append(a.threads, t)
		t.process.threads = append(t.process.threads, t)
		for _, task := range m.Target {
			a.previousOwners[task] = append(a.previousOwners[task], t)
		}
		a.busyMembers += min(len(m.Target), 1)
		m.Target = nil
	}
	return a
}

func (a *assignor) assign(t *thread, task fsm.TP) {
	t.Target = append(t.Target, task)
	t.process.taskCount++
	a.isHosted[placement{ActiveOf(task), t.process}] = true
}

func (a *assignor) assignActive(tasks []fsm.TP) {
	quota := len(tasks) / len(a.threads)
	extra := len(tasks) % len(a.threads)
	byLoad := newQueue(a.processes)

	// keep assigns each task to its least loaded candidate if that member is below its quota, and returns the remaining tasks.
	keep := func(tasks []fsm.TP, candidates func(fsm.TP) []*thread) []fsm.TP {
		return slices.DeleteFunc(tasks, func(task fsm.TP) bool {
			if len(candidates(task)) == 0 {
				return false
			}
			t := slices.MinFunc(candidates(task), (*thread).compare)
			if len(t.Target) == quota && extra > 0 {
				extra--
			} else if len(t.Target) >= quota {
				return false
			}
			a.assign(t, task)
			byLoad.update(t)
			return true
		})
	}
	// Interleave the subtopologies, so that a member that loses tasks keeps some of each.
	slices.SortStableFunc(tasks, func(a, b fsm.TP) int { return cmp.Compare(a.Partition, b.Partition) })
	tasks = keep(tasks, func(task fsm.TP) []*thread { return a.previousOwners[task] })
	a.activeMoved = len(tasks) > 0
	tasks = keep(tasks, func(task fsm.TP) []*thread { return a.previousOwners[standbyOf(task)] })
	tasks = keep(tasks, a.threadsWithState)

	slices.SortFunc(tasks, fsm.TP.Compare)
	for _, task := range tasks {
		t := a.leastLoadedWithout(task, byLoad)
		a.assign(t, task)
		byLoad.update(t)
	}
}

// threadsWithState returns the least loaded thread of each process that hosted the task. A process's threads share its state stores.
func (a *assignor) threadsWithState(task fsm.TP) (idlest []*thread) {
	for _, t := range slices.Concat(a.previousOwners[task], a.previousOwners[standbyOf(task)]) {
		idlest = append(idlest, t.process.threads[0])
	}
	return idlest
}

// leastLoadedWithout returns the least loaded thread whose process does not host the task. Such a process must exist.
func (a *assignor) leastLoadedWithout(task fsm.TP, byLoad *queue) *thread {
	return byLoad.first(func(p *process) bool { return !a.isHosted[placement{task, p}] })
}
