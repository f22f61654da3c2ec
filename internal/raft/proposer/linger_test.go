package proposer

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// brokerRig is a proposer with a state machine, whose broker the test plays.
type brokerRig struct {
	*rig
	state   *fsm.Group
	leading watch.Value[int]
	stored  chan func()
	told    chan string // owner, then offset or error
	once    sync.Map    // of *Batch
}

func newBrokerRig(t *testing.T) *brokerRig {
	r := &brokerRig{state: fsm.NewGroup(1), stored: make(chan func(), 100), told: make(chan string, 100)}
	r.rig = newRigWithLog(t, 1<<20, 8, func() (bool, <-chan struct{}, <-chan struct{}) {
		_, changed := r.leading.Changed()
		return false, nil, changed
	})
	if _, err := r.state.Apply(1, fsm.EncodeEntry(0, []fsm.Command{fsm.Control(fsm.KindOpen, fsm.Open{Topic: 1, Total: 2, Partitions: []int32{0, 1}})})); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *brokerRig) tell(b *Batch, what any) {
	if _, twice := r.once.LoadOrStore(b, true); twice {
		r.t.Errorf("%s is answered twice", b.Owner)
	}
	r.told <- fmt.Sprint(b.Owner, " ", what)
}

func (r *brokerRig) Failed(b *Batch, err error) { r.tell(b, err) }

func (r *brokerRig) Committed(batches []*Batch, _ *fsm.Result, stored func()) {
	r.stored <- stored
	for _, b := range batches {
		r.tell(b, b.Result.BaseOffset)
	}
}

// batch returns a plain batch of one record.
func (r *brokerRig) batch(name string, codec int8, size int) *Batch {
	payload := append(binary.AppendVarint([]byte{1}, int64(size)), make([]byte, size+1)...) // no key, no headers
	raw, err := kafkawire.AppendBatch(nil, codec, []kafkawire.Record{{TimestampMs: 5, Payload: payload}}, -1, -1, -1)
	part, rejection := kafkawire.CheckPart(raw, &kafkawire.Limits{MaxMergedBytes: 1000})
	if err != nil || rejection != nil {
		r.t.Fatal(err, rejection)
	}
	return &Batch{Part: part, Owner: name, Proposed: time.Now(), OutcomeTimeout: testWait}
}

func (r *brokerRig) send(partition int32, b *Batch) *Batch {
	r.b.ProposeBatch(fsm.TP{Topic: 1, Partition: partition}, b, r)
	return b
}

func (r *brokerRig) small(names ...string) {
	for _, name := range names {
		r.send(0, r.batch(name, 0, 10))
	}
}

// commit commits entries until they had commands with these numbers of parts; 0 is a lone batch.
func (r *brokerRig) commit(parts ...int32) {
	r.t.Helper()
	var got []int32
	for len(got) < len(parts) {
		f := r.entry()
		results, err := r.state.ApplyInTerm(7, r.state.Index+1, fsm.EncodeEntry(0, f.cmds))
		if err != nil {
			r.t.Fatal(err)
		}
		for _, res := range results {
			got = append(got, res.PartCount)
		}
		f.results = results
		close(f.done)
	}
	if !slices.Equal(got, parts) {
		r.t.Fatalf("commands of %v parts, want %v", got, parts)
	}
}

func (r *brokerRig) hears(want ...string) {
	r.t.Helper()
	var got []string
	for range want {
		select {
		case s := <-r.told:
			got = append(got, s)
		case <-time.After(testWait):
			r.t.Fatalf("told only %q", got)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Fatalf("told %q, want %q", got, want)
	}
}

// busyBrokerRig returns a rig in which the broker lacks one batch of partition 0.
func busyBrokerRig(t *testing.T) *brokerRig {
	r := newBrokerRig(t)
	r.small("a")
	r.commit(0)
	r.hears("a 0")
	return r
}

func TestBatchesWaitForTheBrokerAndMerge(t *testing.T) {
	r := busyBrokerRig(t)
	r.small("b", "c", "d")
	r.none("the broker lacks a")
	r.send(1, r.batch("other", 0, 10))
	r.commit(0)
	r.hears("other 0")
	(<-r.stored)()
	r.commit(3)
	r.hears("b 1", "c 2", "d 3")
	(<-r.stored)()
	(<-r.stored)()
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	if len(r.b.linger.partitions) != 0 {
		t.Errorf("%d idle partitions are remembered", len(r.b.linger.partitions))
	}
}

func TestLoneBatchIsProposedAsItCame(t *testing.T) {
	r := newBrokerRig(t)
	b := r.send(0, r.batch("a", 1, 10))
	want := fsm.EncodeEntry(0, []fsm.Command{fsm.AppendCommand(fsm.TP{Topic: 1}, b.Batch)})
	if got := fsm.EncodeEntry(0, r.entry().cmds); !slices.Equal(got, want) {
		t.Errorf("%x, want %x", got, want)
	}
}

func TestFullMergedBatchesGoUpToALimit(t *testing.T) {
	r := busyBrokerRig(t)
	for i := range 12 { // two fill a merged batch
		r.send(0, r.batch(fmt.Sprint(i), 0, 350))
	}
	r.commit(2, 2, 2, 2)
	r.none("five are in flight")
	(<-r.stored)()
	r.commit(2)
	r.none("the last merged batch may still grow")
}

func TestWhatCannotMergeDoesNotWait(t *testing.T) {
	r := busyBrokerRig(t)
	r.small("b", "c")
	r.send(0, r.batch("large", 0, 900))
	r.commit(2, 0)
	r.hears("b 1", "c 2", "large 3")
	r.send(0, r.batch("gzip", 1, 10))
	r.send(0, r.batch("lz4", 3, 10))
	r.commit(0)
	r.hears("gzip 4")
	r.b.Propose(fsm.TP{Topic: 1}, fsm.Control(fsm.KindRefusedBatch, fsm.RefusedBatch{}), testWait, func(fsm.Result, error) {})
	if f := r.entry(); f.cmds[0].Kind != fsm.KindAppend {
		t.Errorf("command %d overtook a batch", f.cmds[0].Kind)
	}
}

func TestWithdrawnPartIsLeftOut(t *testing.T) {
	r := busyBrokerRig(t)
	only := r.send(0, r.batch("only", 0, 10))
	if !r.b.Withdraw(only) || r.b.Withdraw(only) {
		t.Fatal("a waiting batch is not withdrawn once")
	}
	r.small("b")
	gone, last := r.send(0, r.batch("gone", 0, 10)), r.send(0, r.batch("c", 0, 10))
	r.b.Withdraw(gone)
	(<-r.stored)()
	r.commit(2)
	r.hears("b 1", "c 2")
	if r.b.Withdraw(last) {
		t.Error("a committed batch was withdrawn")
	}
}

// The broker of a node that lost leadership may never report. Each part has its own patience.
func TestLostLeadershipEndsTheWait(t *testing.T) {
	r := busyBrokerRig(t)
	hasty := r.batch("hasty", 0, 10)
	hasty.OutcomeTimeout = time.Millisecond
	r.send(0, hasty)
	r.small("patient")
	r.none("the broker lacks a")
	r.leading.Set(1)
	f := r.entry()
	f.index = 9
	f.fail(raft.ErrLeadershipLost)
	r.hears("hasty " + ErrUnknownOutcome.Error())
	r.b.cfg.Outcomes.NoteApplied(9, 7, []fsm.Result{{Verdict: fsm.Appended, BaseOffset: 1}})
	r.hears("patient 2")
}

func TestStopAnswersWaitingParts(t *testing.T) {
	r := busyBrokerRig(t)
	r.small("b", "c")
	r.stop()
	r.small("d")
	r.hears("b "+ErrStopped.Error(), "c "+ErrStopped.Error(), "d "+ErrStopped.Error())
}

// If a part cannot be read, its neighbours send theirs again, and those go alone.
func TestUnreadablePartStopsMerging(t *testing.T) {
	r := busyBrokerRig(t)
	r.small("b")
	r.send(0, r.batch("bad", 0, 10)).Batch[kafkawire.BatchHeaderLen] = 0x7e
	(<-r.stored)()
	r.hears("b "+ErrNotLeader.Error(), "bad "+ErrNotLeader.Error())
	r.small("c", "d")
	r.commit(0, 0)
	late := r.batch("late", 0, 10)
	late.Proposed = late.Proposed.Add(noMergeFor)
	r.send(0, late)
	r.none("it may merge again, so it waits")
}

// What waits behind a truncated batch would overtake it when that is sent again.
func TestTruncationFailsWhatWaits(t *testing.T) {
	r := busyBrokerRig(t)
	r.small("b", "c")
	r.b.StartOver(fsm.TP{Topic: 1})
	r.hears("b "+ErrNotLeader.Error(), "c "+ErrNotLeader.Error())
	(<-r.stored)()
	r.none("nothing is left")
}

func TestTransferProposesWhatWaits(t *testing.T) {
	r := busyBrokerRig(t)
	r.small("b", "c")
	resume := r.b.BeginTransfer(t.Context())
	r.commit(2)
	r.small("d")
	r.commit(0)
	resume()
	r.small("e")
	r.none("the transfer failed, and the broker still lacks batches")
}

// A batch that waited for the broker twice counts with both times.
func TestBrokerDelay(t *testing.T) {
	r := busyBrokerRig(t)
	const took = 20 * time.Millisecond
	r.small("b")
	watch.Pause(t.Context(), took)
	(<-r.stored)()
	r.commit(0)
	r.hears("b 1")
	watch.Pause(t.Context(), took)
	(<-r.stored)()
	if delay, again := r.b.BrokerDelay(), r.b.BrokerDelay(); delay < 2*took || again != 0 {
		t.Errorf("%s, then %s", delay, again)
	}
}
