package boltfile

import "os"

// FreePages returns the page size of a file without nested buckets, and for each page whether the last transaction left it
// unused. Nobody may write the file meanwhile. It reads no values, so it is much quicker than CheckPages.
func FreePages(file *os.File) (pageSize int64, free []bool, err error) {
	info, err := file.Stat()
	if err != nil {
		return 0, nil, err
	}
	r, err := newPageReader(file, info.Size())
	if err != nil {
		return 0, nil, err
	}

	err = r.tree(r.root, 0, span{}, func(flags uint32, name, bucket []byte) error {
		if flags != 1 || len(bucket) < bucketLen {
			return damaged("%q is not a bucket", name)
		}
		if root := order.Uint64(bucket); root != 0 {
			return r.takeTree(root)
		}
		return nil
	})
	if err == nil && r.freelist != noFreelist {
		_, err = r.takePage(r.freelist)
	}
	if err != nil {
		return 0, nil, err
	}

	free = make([]bool, uint64(info.Size())/r.pageSize)
	for id := 2; id < len(free); id++ {
		free[id] = id >= len(r.seen) || !r.seen[id]
	}
	return int64(r.pageSize), free, nil
}

// takeTree marks the pages of a tree as used. Of a leaf it reads only the header.
func (r *pageReader) takeTree(id uint64) error {
	head, err := r.takePage(id)
	if err != nil || head.kind == leafPage {
		return err
	}

	p, err := r.read(id, head)
	if err != nil {
		return err
	}
	children, _, err := parsePage(p)
	if err != nil {
		return err
	}

	for _, e := range children {
		if err := r.takeTree(e.child); err != nil {
			return err
		}
	}
	return nil
}
