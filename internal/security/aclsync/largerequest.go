package aclsync

import (
	"context"
	"time"
)

// A request with thousands of rules becomes several Raft entries. The broker can delete them by one filter only if it gets them
// together, and needs far longer for a part of them than for all.
const (
	largeEntry    = 1500 // changes; such an entry is probably full
	nextEntryWait = 500 * time.Millisecond
	// maxGathering is well below LeaseTime, after which clients would wait for the changes.
	maxGathering = 2 * time.Second
)

// awaitRestOfRequest returns at once unless the newest changes look like the beginning of a larger request.
func (e *Enforcer) awaitRestOfRequest(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxGathering)
	defer cancel()
	seen := e.applied.Get()
	for {
		revision := e.revision()
		if revision < seen+largeEntry || !e.awaitRevisionAfter(ctx, revision) {
			return
		}
		seen = revision
	}
}

// awaitRevisionAfter reports whether the catalog gets another change of its rules within nextEntryWait.
func (e *Enforcer) awaitRevisionAfter(ctx context.Context, revision uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, nextEntryWait)
	defer cancel()
	for {
		_, changed := e.cfg.Catalog.CatalogChanged().Changed()
		if e.revision() > revision {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
