package repair

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"io"
	"slices"
)

// maxIndexedRecords bounds the records that a keyIndex keeps in memory, to 12 MiB.
const maxIndexedRecords = 1 << 19

// keyIndex finds the last records of each key in two logs, by an external sort. When its memory is full, it writes the records to
// a file as a run that is sorted by key. One goroutine uses it.
type keyIndex struct {
	limit   int // of records in memory
	records []keyed
	file    keyFile
	// err is why records were dropped. The file is released at once, and the index gives no results any more.
	err error
}

func (x *keyIndex) add(r keyed) {
	if x.err != nil {
		return
	}

	x.records = append(x.records, r)
	if len(x.records) < x.limit {
		return
	}

	x.sort()
	if len(x.records) > x.limit/2 {
		x.failOn(x.file.appendRun(x.records))
		x.records = x.records[:0]
	}
}

// checkRoom releases the file, and fails the index, if the disk has become too full since the last write.
func (x *keyIndex) checkRoom() {
	if x.err == nil && x.file.size > 0 {
		x.failOn(x.file.checkRoom(0))
	}
}

func (x *keyIndex) failOn(err error) {
	if err != nil {
		x.err = err
		x.records = nil
		x.file.close()
	}
}

// sort orders the records in memory by key, and keeps only those that are a key's last in one of the logs.
func (x *keyIndex) sort() {
	slices.SortFunc(x.records, func(a, b keyed) int {
		if a.key != b.key {
			return cmp.Compare(a.key, b.key)
		}
		return cmp.Compare(b.offset, a.offset)
	})

	kept := x.records[:0]
	last := noRecords
	for _, r := range x.records {
		if len(kept) > 0 && kept[len(kept)-1].key != r.key {
			last = noRecords
		}
		if with := last.with(r); with != last {
			last = with
			kept = append(kept, r)
		}
	}
	x.records = kept
}

// eachDiffering calls visit for each key whose last values differ, in hash order, until visit returns an error. Damage to the file
// is detected only at the end of a run, so the visited keys are valid only if the result is nil.
func (x *keyIndex) eachDiffering(ctx context.Context, visit func(lastRecords) error) error {
	runs, err := x.openRuns()
	if err != nil {
		return err
	}

	for len(runs) > 0 && ctx.Err() == nil {
		last, err := runs.nextKey()
		if err == nil && last.differ() {
			err = visit(last)
		}
		if err := cmp.Or(x.err, err); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// anyDiffers reports whether the last values of any key differ.
func (x *keyIndex) anyDiffers(ctx context.Context) (bool, error) {
	errDiffers := errors.New("a key differs")

	err := x.eachDiffering(ctx, func(lastRecords) error { return errDiffers })
	if errors.Is(err, errDiffers) {
		return true, nil
	}
	return false, err
}

// openRuns returns the runs of the file, and the records in memory as one more.
func (x *keyIndex) openRuns() (runs openRuns, _ error) {
	if x.err != nil {
		return nil, x.err
	}

	x.sort()
	inMemory := recordsInMemory(x.records)
	for _, reader := range append(x.file.readers(), &inMemory) {
		first, err := reader.next()
		if err == nil {
			runs = append(runs, &openRun{reader, first})
		} else if !errors.Is(err, io.EOF) {
			return nil, err
		}
	}

	heap.Init(&runs)
	return runs, nil
}

// runReader returns records in the order of their keys, and then io.EOF.
type runReader interface{ next() (keyed, error) }

type recordsInMemory []keyed

func (m *recordsInMemory) next() (keyed, error) {
	if len(*m) == 0 {
		return keyed{}, io.EOF
	}

	r := (*m)[0]
	*m = (*m)[1:]
	return r, nil
}

type openRun struct {
	reader runReader
	first  keyed
}

// openRuns is a heap, with the lowest key on top.
type openRuns []*openRun

// nextKey takes all records of the lowest key.
func (h *openRuns) nextKey() (lastRecords, error) {
	last := noRecords
	for key := (*h)[0].first.key; len(*h) > 0 && (*h)[0].first.key == key; {
		top := (*h)[0]
		last = last.with(top.first)

		var err error
		switch top.first, err = top.reader.next(); {
		case err == nil:
			heap.Fix(h, 0)
		case errors.Is(err, io.EOF):
			heap.Pop(h)
		default:
			return noRecords, err
		}
	}
	return last, nil
}

func (h *openRuns) Len() int           { return len(*h) }
func (h *openRuns) Less(i, j int) bool { return (*h)[i].first.key < (*h)[j].first.key }
func (h *openRuns) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *openRuns) Push(run any)       { *h = append(*h, run.(*openRun)) }

func (h *openRuns) Pop() any {
	run := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return run
}
