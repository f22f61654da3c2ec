package boltfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
)

// bbolt trusts its pages: on a damaged one it panics, loops or silently drops keys. So this file validates them first. Integers
// are in the machine's byte order.
//
//	page:    id 8 | kind 2 | count 2 | overflow 4 | elements | their keys and values
//	meta:    magic 4 | version 4 | page size 4 | flags 4 | root 16 | freelist 8 | pages 8 | txid 8 | FNV-1a 8
//	branch:  position 4 | key length 4 | child 8
//	leaf:    flags 4 | position 4 | key length 4 | value length 4
//	bucket:  root 8 | sequence 8 | a leaf page, if root is 0
const (
	headerLen    = 16
	elementLen   = 16
	bucketLen    = 16
	metaLen      = 64
	branchPage   = 0x01
	leafPage     = 0x02
	freelistPage = 0x10

	noFreelist   = ^uint64(0)
	longFreelist = 0xffff // the count is in the first element
	maxDepth     = 64
)

var order = binary.NativeEndian

type meta struct{ pageSize, root, freelist, pages, txid uint64 }

// pageReader reads each page of a file once.
type pageReader struct {
	meta
	file io.ReaderAt
	seen []bool
}

func newPageReader(file io.ReaderAt, size int64) (*pageReader, error) {
	m, err := newestMeta(file, uint64(size))
	if err != nil {
		return nil, err
	}
	if m.pages > uint64(size)/m.pageSize {
		return nil, damaged("it has %d bytes, and had %d pages of %d", size, m.pages, m.pageSize)
	}
	return &pageReader{meta: m, file: file, seen: make([]bool, m.pages)}, nil
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), ErrDamaged)
}

// walk checks the structure of a file without nested buckets, and calls visit for each key. It
// returns the id of the last transaction.
func walk(file io.ReaderAt, size int64, visit func(bucket, key, value []byte)) (txid uint64, err error) {
	r, err := newPageReader(file, size)
	if err != nil {
		return 0, err
	}
	buckets := 0
	err = r.tree(r.root, 0, span{}, func(flags uint32, name, bucket []byte) error {
		buckets++
		if flags != 1 || len(bucket) < bucketLen {
			return damaged("%q is not a bucket", name)
		}
		each := func(flags uint32, key, value []byte) error {
			if flags != 0 {
				return damaged("a key of %q has flags", name)
			}
			visit(name, key, value)
			return nil
		}
		if root := order.Uint64(bucket); root != 0 {
			return r.tree(root, 0, span{}, each)
		}
		return r.elements(bucket[bucketLen:], 0, span{}, each)
	})
	if err == nil && buckets == 0 && r.txid > 1 {
		err = damaged("its buckets are gone")
	}
	if err != nil {
		return 0, err
	}
	return r.txid, r.checkFreelist()
}

// newestMeta requires both meta pages to be intact: bbolt would fall back to the older one, and lose the last transaction. A
// crash cannot tear a meta page, which fits in a sector.
func newestMeta(file io.ReaderAt, size uint64) (newest meta, err error) {
	for i := range uint64(2) {
		at := i*newest.pageSize + headerLen
		b := make([]byte, metaLen)
		if at+metaLen > size {
			return meta{}, damaged("it has only %d bytes", size)
		}
		if _, err := file.ReadAt(b, int64(at)); err != nil {
			return meta{}, err
		}
		sum := fnv.New64a()
		_, _ = sum.Write(b[:56]) // never fails
		m := meta{uint64(order.Uint32(b[8:])), order.Uint64(b[16:]), order.Uint64(b[32:]), order.Uint64(b[40:]), order.Uint64(b[48:])}
		if sum.Sum64() != order.Uint64(b[56:]) || m.pageSize < headerLen+metaLen {
			return meta{}, damaged("meta page %d has a wrong checksum", i)
		}
		if i == 0 || m.txid > newest.txid {
			newest = m
		}
	}
	return newest, nil
}

// take marks a page as used or free. No page is both, or used twice.
func (r *pageReader) take(id uint64) error {
	if id < 2 || id >= r.pages || r.seen[id] {
		return damaged("page %d is used twice or does not exist", id)
	}
	r.seen[id] = true
	return nil
}

type pageHeader struct {
	kind     uint16
	overflow uint64
}

// takePage marks a page and its overflow as used.
func (r *pageReader) takePage(id uint64) (pageHeader, error) {
	if err := r.take(id); err != nil {
		return pageHeader{}, err
	}
	var head [headerLen]byte
	if _, err := r.file.ReadAt(head[:], int64(id*r.pageSize)); err != nil {
		return pageHeader{}, err
	}
	if order.Uint64(head[:]) != id {
		return pageHeader{}, damaged("page %d has another id", id)
	}
	overflow := uint64(order.Uint32(head[12:]))
	for i := range overflow {
		if err := r.take(id + 1 + i); err != nil {
			return pageHeader{}, err
		}
	}
	return pageHeader{kind: order.Uint16(head[8:]), overflow: overflow}, nil
}

// page takes and reads a page with its overflow.
func (r *pageReader) page(id uint64) ([]byte, error) {
	head, err := r.takePage(id)
	if err != nil {
		return nil, err
	}
	return r.read(id, head)
}

func (r *pageReader) read(id uint64, head pageHeader) ([]byte, error) {
	p := make([]byte, (1+head.overflow)*r.pageSize)
	_, err := r.file.ReadAt(p, int64(id*r.pageSize))
	return p, err
}

// span bounds the keys of a page: from <= key < to. nil is no bound.
type span struct{ from, to []byte }

type visitor func(flags uint32, key, value []byte) error

func (r *pageReader) tree(id uint64, depth int, keys span, visit visitor) error {
	p, err := r.page(id)
	if err != nil {
		return err
	}
	return r.elements(p, depth, keys, visit)
}

func (r *pageReader) elements(p []byte, depth int, keys span, visit visitor) error {
	es, branch, err := parsePage(p)
	if err != nil {
		return err
	}
	if len(es) == 0 && (branch || depth > 0) || depth > maxDepth {
		return damaged("a page at depth %d has %d keys", depth, len(es))
	}
	for i, e := range es {
		next := keys.to
		if i+1 < len(es) {
			next = es[i+1].key
		}
		switch {
		case bytes.Compare(e.key, keys.from) < 0 || next != nil && bytes.Compare(e.key, next) >= 0:
			err = damaged("the keys of a page are out of order")
		case branch:
			err = r.tree(e.child, depth+1, span{e.key, next}, visit)
		default:
			err = visit(e.flags, e.key, e.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type element struct {
	flags      uint32
	child      uint64
	key, value []byte
}

// parsePage returns the elements of a branch or a leaf. Their keys and values follow them without
// a gap, which shows a wrong count too.
func parsePage(p []byte) (es []element, branch bool, err error) {
	if len(p) < headerLen {
		return nil, false, damaged("a page has %d bytes", len(p))
	}
	kind := order.Uint16(p[8:])
	count := uint64(order.Uint16(p[10:]))
	next := headerLen + count*elementLen
	if kind != branchPage && kind != leafPage || next > uint64(len(p)) {
		return nil, false, damaged("a page of kind %d has %d keys", kind, count)
	}
	for i := range count {
		at := headerLen + i*elementLen
		word := func(n uint64) uint64 { return uint64(order.Uint32(p[at+4*n:])) }
		e := element{flags: uint32(word(0))}
		position := word(1)
		keyLen := word(2)
		valueLen := word(3)
		if kind == branchPage {
			e = element{child: order.Uint64(p[at+8:])}
			position = word(0)
			keyLen = word(1)
			valueLen = 0
		}
		if at+position != next || keyLen == 0 || next+keyLen+valueLen > uint64(len(p)) {
			return nil, false, damaged("key %d of a page is not in its place", i)
		}
		e.key = p[next : next+keyLen]
		e.value = p[next+keyLen : next+keyLen+valueLen]
		es = append(es, e)
		next += keyLen + valueLen
	}
	return es, kind == branchPage, nil
}

// checkFreelist comes last. A page that is free and in use would be overwritten.
func (r *pageReader) checkFreelist() error {
	if r.freelist == noFreelist {
		return nil
	}
	p, err := r.page(r.freelist)
	if err != nil {
		return err
	}
	count := uint64(order.Uint16(p[10:]))
	ids := p[headerLen:]
	if count == longFreelist {
		count = order.Uint64(ids)
		ids = ids[8:]
	}
	if order.Uint16(p[8:]) != freelistPage || count > uint64(len(ids))/8 {
		return damaged("page %d is not a list of free pages", r.freelist)
	}
	for i := range count {
		if err := r.take(order.Uint64(ids[8*i:])); err != nil {
			return err
		}
	}
	return nil
}
