package streams

import (
	"cmp"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// assignor divides the active tasks evenly among the members, and then each process's standby tasks among the members of all
// other processes. A task stays where it is, or goes where its state is, while that keeps the balance.
type assignor struct {
	threads   []*thread
	processes []*process
	had       map[fsm.TP][]*thread // previous owners, by active or standby task
	copies    map[placement]bool
	busy      int  // members that had a task
	moved     bool // an active task has a new owner
}

// thread is a member. Its Target grows as tasks are given.
type thread struct {
	*consumers.EpochMember
	position
	of    *process
	backs int // its standby tasks for the process whose standbys are being spread
}

// process is an instance of the application. It has one state store per task, so it hosts at most one copy of a task.
type process struct {
	position
	id      string
	threads byLoad[*thread]
	tasks   int
}

type placement struct {
	task fsm.TP // active
	in   *process
}

// Assign computes each member's Target from its last one. The result does not depend on the members' order.
func (p *Plan) Assign(members []*consumers.EpochMember, standbys int) {
	a := newAssignor(members)
	if !p.Ready() || len(members) == 0 {
		return
	}
	var all, stateful []fsm.TP
	for i := range p.subtopologies {
		for n := range p.tasks(i) {
			if all = append(all, activeTask(i, n)); len(p.subtopologies[i].StateChangelogTopics) > 0 {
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

// Tasks returns how many tasks Assign gives. It is known before the internal topics exist.
func (p *Plan) Tasks(members []*consumers.EpochMember, standbys int) (n int) {
	if p.Invalid != nil || len(members) == 0 {
		return 0
	}
	processes := make(map[string]bool)
	for _, m := range members {
		processes[m.Streams.Process] = true
	}
	for i := range p.inputs {
		n += int(p.tasks(i))
		if len(p.subtopologies[i].StateChangelogTopics) > 0 {
			n += min(standbys, len(processes)-1) * int(p.tasks(i))
		}
	}
	return n
}

func newAssignor(members []*consumers.EpochMember) *assignor {
	a := &assignor{had: make(map[fsm.TP][]*thread), copies: make(map[placement]bool)}
	byID := make(map[string]*process)
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b *consumers.EpochMember) int { return cmp.Compare(a.ID, b.ID) }) {
		id := m.Streams.Process
		if byID[id] == nil {
			byID[id] = &process{id: id}
			a.processes = append(a.processes, byID[id])
		}
		t := &thread{EpochMember: m, of: byID[id]}
		a.threads, t.of.threads = append(a.threads, t), append(t.of.threads, t)
		for _, task := range m.Target {
			a.had[task] = append(a.had[task], t)
		}
		a.busy += min(len(m.Target), 1)
		m.Target = nil
	}
	return a
}

func (a *assignor) give(t *thread, task fsm.TP) {
	t.Target, t.of.tasks = append(t.Target, task), t.of.tasks+1
	a.copies[placement{ActiveOf(task), t.of}] = true
}

func (a *assignor) assignActive(tasks []fsm.TP) {
	even, extra := len(tasks)/len(a.threads), len(tasks)%len(a.threads)
	free := newQueue(a.processes)

	// keep gives each task to one of the candidates that has room, and returns the other tasks.
	keep := func(tasks []fsm.TP, candidates func(fsm.TP) []*thread) []fsm.TP {
		return slices.DeleteFunc(tasks, func(task fsm.TP) bool {
			if len(candidates(task)) == 0 {
				return false
			}
			t := slices.MinFunc(candidates(task), (*thread).compare)
			if len(t.Target) == even && extra > 0 {
				extra--
			} else if len(t.Target) >= even {
				return false
			}
			a.give(t, task)
			free.update(t)
			return true
		})
	}
	// Interleave the subtopologies, so that a member that loses tasks keeps some of each.
	slices.SortStableFunc(tasks, func(a, b fsm.TP) int { return cmp.Compare(a.Partition, b.Partition) })
	tasks = keep(tasks, func(task fsm.TP) []*thread { return a.had[task] })
	a.moved = len(tasks) > 0
	tasks = keep(tasks, func(task fsm.TP) []*thread { return a.had[standbyOf(task)] })
	tasks = keep(tasks, a.nearState)

	slices.SortFunc(tasks, fsm.TP.Compare)
	for _, task := range tasks {
		t := a.firstFor(task, free)
		a.give(t, task)
		free.update(t)
	}
}

// nearState returns the idlest member of each process that had a copy of a task. A process's threads share its state directory.
func (a *assignor) nearState(task fsm.TP) (idlest []*thread) {
	for _, t := range slices.Concat(a.had[task], a.had[standbyOf(task)]) {
		idlest = append(idlest, t.of.threads[0])
	}
	return idlest
}

// firstFor returns the first member of the queue whose process has no copy of a task. Such a process must exist.
func (a *assignor) firstFor(task fsm.TP, free *queue) *thread {
	return free.first(func(p *process) bool { return !a.copies[placement{task, p}] })
}
