package streams

import (
	"cmp"
	"container/heap"
)

// queue orders the members by load, least loaded first. It is a heap of processes, each with a heap of its threads.
type queue struct{ processes loadHeap[*process] }

func newQueue(processes []*process) *queue {
	q := new(queue)
	for _, p := range processes {
		for i, t := range p.threads {
			t.setIndex(i)
		}
		heap.Init(&p.threads)
		heap.Push(&q.processes, p)
	}
	return q
}

// first returns the least loaded thread among the eligible processes.
func (q *queue) first(eligible func(*process) bool) *thread {
	var skipped []any
	for !eligible(q.processes[0]) {
		skipped = append(skipped, heap.Pop(&q.processes))
	}

	t := q.processes[0].threads[0]
	for _, p := range skipped {
		heap.Push(&q.processes, p)
	}
	return t
}

// update restores the order. It must be called after each change of a thread's load.
func (q *queue) update(t *thread) {
	heap.Fix(&t.process.threads, t.index)
	heap.Fix(&q.processes, t.process.index)
}

func (t *thread) compareLoad(o *thread) int {
	return cmp.Or(cmp.Compare(t.standbysOfSet, o.standbysOfSet), cmp.Compare(len(t.Target), len(o.Target)))
}

func (t *thread) compare(o *thread) int {
	return cmp.Or(t.compareLoad(o), cmp.Compare(t.ID, o.ID))
}

// compare prefers the process with the least loaded thread, and then the one with fewer tasks per thread.
func (p *process) compare(o *process) int {
	return cmp.Or(p.threads[0].compareLoad(o.threads[0]),
		cmp.Compare(p.taskCount*len(o.threads), o.taskCount*len(p.threads)), cmp.Compare(p.id, o.id))
}

// heapIndex is an element's place in its heap.
type heapIndex struct{ index int }

func (p *heapIndex) setIndex(index int) { p.index = index }

type element[T any] interface {
	compare(T) int
	setIndex(index int)
}

// loadHeap implements heap.Interface.
type loadHeap[T element[T]] []T

func (h *loadHeap[T]) Len() int           { return len(*h) }
func (h *loadHeap[T]) Less(i, j int) bool { return (*h)[i].compare((*h)[j]) < 0 }

func (h *loadHeap[T]) Swap(i, j int) {
	(*h)[i], (*h)[j] = (*h)[j], (*h)[i]
	(*h)[i].setIndex(i)
	(*h)[j].setIndex(j)
}

func (h *loadHeap[T]) Push(x any) {
	one, _ := x.(T) // nothing else is pushed
	one.setIndex(len(*h))
	*h = append(*h, one)
}

func (h *loadHeap[T]) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
