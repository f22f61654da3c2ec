package repair

import (
	"context"
	"errors"
	"maps"
	"math"
	"sync"
	"time"

	"lockstep/fsm"
)

// keyFileBackoff is how long a comparison with a peer is not retried after its temporary file has failed, unless the disk gains
// space. Each retry would read both logs only to fail at the same point. The backoff applies per peer, because another peer's
// replica may have identical records, and then needs no file.
const keyFileBackoff = 10 * time.Minute

// keyComparisons is the state that all key comparisons on a node share.
type keyComparisons struct {
	turns  chan struct{} // one token for each that runs, except the scrub's; this bounds their memory
	limit  int           // of the records that each keeps in memory
	copies comparedCopies

	mu     sync.Mutex
	failed map[peerReplica]keyFileFailure
}

func newKeyComparisons() keyComparisons {
	return keyComparisons{turns: make(chan struct{}, comparedAtOnce), limit: maxIndexedRecords, failed: make(map[peerReplica]keyFileFailure),
		copies: comparedCopies{running: make(map[fsm.TP]*comparedCopy), staged: make(map[fsm.TP]int64)}}
}

type peerReplica struct {
	tp   fsm.TP
	node int32
}

type keyFileFailure struct {
	err   error
	at    time.Time
	spare int64 // the free space at which a retry would get notably further
}

// inTurn calls runComparison, for at most comparedAtOnce callers at a time.
func (f *Fetcher) inTurn(ctx context.Context, p Partition, node int32, here, there keyLog, compare func(*keyComparison) error) error {
	if err := acquire(ctx, f.comparing.turns); err != nil {
		return err
	}
	defer func() { <-f.comparing.turns }()
	return f.runComparison(p, node, here, there, compare)
}

// runComparison calls compare with a new comparison of the local log with that of a node, and releases it afterwards.
func (f *Fetcher) runComparison(p Partition, node int32, here, there keyLog, compare func(*keyComparison) error) error {
	peer := peerReplica{p.TP(), node}
	if err := f.recentKeyFileFailure(peer); err != nil {
		return err
	}

	index := &keyIndex{limit: f.comparing.limit, file: keyFile{dir: f.cfg.KeyFiles}}
	err := compare(newKeyComparison(here, there, index))
	index.file.close()

	if errors.Is(err, errKeyFile) {
		f.log.Warn("cannot compare the keys of a partition", "topic", p.Topic(), "partition", p.TP().Partition, "error", err)
		f.noteKeyFileFailure(peer, err, index.file.wanted)
	}
	return err
}

func (f *Fetcher) noteKeyFileFailure(peer peerReplica, err error, wanted int64) {
	failure := keyFileFailure{err: err, at: time.Now(), spare: 3 * wanted}
	if !errors.Is(err, errNoRoomForKeys) {
		failure.spare = math.MaxInt64
	}

	c := &f.comparing
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.failed, func(_ peerReplica, old keyFileFailure) bool { return time.Since(old.at) >= keyFileBackoff })
	c.failed[peer] = failure
}

// recentKeyFileFailure returns the error of an earlier comparison, if the next would probably end in the same way.
func (f *Fetcher) recentKeyFileFailure(peer peerReplica) error {
	f.comparing.mu.Lock()
	failure, found := f.comparing.failed[peer]
	f.comparing.mu.Unlock()

	if !found || time.Since(failure.at) >= keyFileBackoff || f.cfg.KeyFiles.Spare != nil && f.cfg.KeyFiles.Spare() >= failure.spare {
		return nil
	}
	return failure.err
}
