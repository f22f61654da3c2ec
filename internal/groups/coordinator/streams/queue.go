package streams

import (
	"cmp"
	"container/heap"
)

// queue orders the members by who gets the next task. It is a heap of processes, each with a heap of its threads.
type queue struct{ processes byLoad[*process] }

func newQueue(processes []*process) *queue {
	q := new(queue)
	for _, p := range processes {
		for i, t := range p.threads {
			t.moveTo(i)
		}
		heap.Init(&p.threads)
		heap.Push(&q.processes, p)
	}
	return q
}

// first returns the first member of a process that fits.
func (q *queue) first(fits func(*process) bool) *thread {
	var passed []any
	for !fits(q.processes[0]) {
		passed = append(passed, heap.Pop(&q.processes))
	}

	t := q.processes[0].threads[0]
	for _, p := range passed {
		heap.Push(&q.processes, p)
	}
	return t
}

// update must follow each change of a member's load.
func (q *queue) update(t *thread) {
	heap.Fix(&t.of.threads, t.index)
	heap.Fix(&q.processes, t.of.index)
}

func (t *thread) compareLoad(o *thread) int {
	return cmp.Or(cmp.Compare(t.backs, o.backs), cmp.Compare(len(t.Target), len(o.Target)))
}

func (t *thread) compare(o *thread) int {
	return cmp.Or(t.compareLoad(o), cmp.Compare(t.ID, o.ID))
}

// compare prefers the process with the idlest thread, and then the one with fewer tasks for each thread.
func (p *process) compare(o *process) int {
	return cmp.Or(p.threads[0].compareLoad(o.threads[0]),
		cmp.Compare(p.tasks*len(o.threads), o.tasks*len(p.threads)), cmp.Compare(p.id, o.id))
}

// position is an element's place in its heap.
type position struct{ index int }

func (p *position) moveTo(index int) { p.index = index }

type element[T any] interface {
	compare(T) int
	moveTo(index int)
}

// byLoad implements heap.Interface.
type byLoad[T element[T]] []T

func (h *byLoad[T]) Len() int           { return len(*h) }
func (h *byLoad[T]) Less(i, j int) bool { return (*h)[i].compare((*h)[j]) < 0 }

func (h *byLoad[T]) Swap(i, j int) {
	(*h)[i], (*h)[j] = (*h)[j], (*h)[i]
	(*h)[i].moveTo(i)
	(*h)[j].moveTo(j)
}

func (h *byLoad[T]) Push(x any) {
	one, _ := x.(T) // nothing else is pushed
	one.moveTo(len(*h))
	*h = append(*h, one)
}

func (h *byLoad[T]) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
