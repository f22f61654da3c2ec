// Package readopt serves a quarantined topic again in a cluster of one. No peer has a replica to copy, so the node adopts the log
// that its broker has, and that log becomes the committed one. The steps, and what a crash leaves:
//
//  1. It reads the topic, and refuses if the log is damaged or misses acknowledged records. Nothing has changed yet.
//  2. It releases the broker's topic. All partitions are quarantined from then on, and the request can be repeated.
//  3. It ends the transactions that are open in the topic, and reads what was written during step 1.
//  4. It commits an AdoptTopic that replaces the topic. The controller finishes the change, also after a restart.
//
// Committed entries that never reached the broker are dropped. Their producers have had no acknowledgement, and retry.
package readopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/logrescue"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/sys/advice"
)

const (
	// submitTimeout bounds each command, and the wait for the new partitions.
	submitTimeout = time.Minute
	// partBytes is the approximate size of a Raft entry with the start offsets of share groups.
	partBytes = 512 << 10
)

// Replicas are the local broker's replicas (rebuild.Rebuilder).
type Replicas interface {
	Remains(topic uint64) map[int32]rebuild.Remains
}

// Topics are the local broker's topics (topics.Keeper).
type Topics interface {
	// ReleaseTopic quarantines all partitions of a topic for good, and keeps the broker's topic when this topic id is deleted.
	ReleaseTopic(ctx context.Context, topic uint64) error
}

// Broker ends transactions on the local broker (broker.Admin).
type Broker interface {
	OpenProducers(ctx context.Context, topic string, partitions int32) ([]broker.Producer, error)
	CommitHanging(ctx context.Context, topic string, p broker.Producer) error
	AbortOpen(ctx context.Context, topic string, partitions int32) error
}

// Readopter executes requests, one at a time. Any goroutine may call its methods.
type Readopter struct {
	Self     int32
	Node     *raftnode.Node
	Requests adopt.Requests
	Replicas Replicas
	Topics   Topics
	Broker   Broker
	Scanner  *foreigntopics.Scanner
	// AbortIn aborts the cluster's open transactions in a topic, and counts them.
	AbortIn func(ctx context.Context, topic uint64) (int, error)
	// Save saves what the Raft logs have of lost offsets.
	Save func(ctx context.Context, losses []announce.LastReplica) (logrescue.Report, error)
	Log  hclog.Logger

	running sync.Mutex // a second request would abort the transactions of the topic that the first has adopted
}

// Request is what the operator has asked for.
type Request struct {
	Topic string
	// AcceptLoss gives up records that may have been acknowledged. Discard does not save those that the Raft logs have.
	AcceptLoss, Discard bool
}

// Result is the outcome of a Request.
type Result struct {
	// HasPeers says that nothing was done, because the cluster has other nodes from which to copy the topic.
	HasPeers bool             `json:"has_peers,omitempty"`
	Losses   []Loss           `json:"losses,omitempty"`
	Saved    logrescue.Report `json:"saved,omitzero"`
	// Aborted counts the cluster's transactions that were open in the topic.
	Aborted int `json:"aborted,omitempty"`
}

// Readopt adopts a quarantined topic again, and returns when clients see it.
func (r *Readopter) Readopt(ctx context.Context, q Request) (Result, error) {
	if alone, err := r.isAlone(ctx); err != nil || !alone {
		return Result{HasPeers: true}, err
	}
	if !r.running.TryLock() {
		return Result{}, errors.New("another lockstep rebuild is running on this node: wait until it has ended")
	}
	defer r.running.Unlock()

	j, err := r.begin(ctx, q)
	if err == nil {
		err = j.run(ctx)
	}
	if err != nil {
		return Result{}, fmt.Errorf("rebuild topic %s: %w", q.Topic, err)
	}
	return j.result, nil
}

// isAlone waits for the catalog of a single node, which may have just started.
func (r *Readopter) isAlone(ctx context.Context) (bool, error) {
	if len(r.Node.Catalog().Servers()) > 1 {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if err := r.Requests.CatalogCurrent(ctx); err != nil {
		return false, fmt.Errorf("the node has not finished its start: %w", err)
	}
	return r.Node.IsAlone(), nil
}

// job is the state of one request.
type job struct {
	*Readopter
	request Request
	old     *fsm.CatalogTopic
	topic   uint64         // the new id
	served  map[int32]bool // the partitions that were served at the last look before the release
	scan    *foreigntopics.Rescan
	result  Result
}

// begin reserves the new topic id. That also voids the proposal of an earlier request whose outcome is unknown.
func (r *Readopter) begin(ctx context.Context, q Request) (*job, error) {
	j := &job{Readopter: r, request: q, old: r.Node.TopicNamed(q.Topic)}
	if j.old == nil {
		return nil, errors.New("there is no such topic, so it has no quarantined partition (lockstep status names what is quarantined)")
	}
	if !anyDamaged(r.Replicas.Remains(j.old.ID)) {
		return nil, errors.New("it has no quarantined partition (lockstep status names what is quarantined)")
	}

	reserved, err := r.submit(ctx, fsm.KindReserveTopic, fsm.ReserveTopic{Name: q.Topic, Replaces: j.old.ID})
	if err != nil {
		return nil, err
	}
	j.topic = reserved.Topic
	j.scan = r.Scanner.Rescan(q.Topic, j.topic)
	return j, nil
}

func (j *job) run(ctx context.Context) error {
	if _, _, err := j.examine(ctx); err != nil {
		return err
	}

	j.noteServed()
	if err := j.Topics.ReleaseTopic(ctx, j.old.ID); err != nil {
		return err
	}
	if err := j.endTransactions(ctx); err != nil {
		return fmt.Errorf("end its open transactions: %w", err)
	}
	content, partitions, err := j.examine(ctx)
	if err != nil {
		return err
	}
	if content.Open != "" {
		return fmt.Errorf("%s: stop the applications that write directly to the broker, and run the command again", content.Open)
	}

	command, err := j.command(ctx, content, partitions)
	if err != nil {
		return err
	}
	if err := j.saveLosses(ctx); err != nil {
		return fmt.Errorf("save the lost records that are still in the Raft log (--discard does not save them): %w", err)
	}
	return j.commit(ctx, command)
}

// examine reads the broker's logs and compares them with the committed ones. It fails unless they may be adopted.
func (j *job) examine(ctx context.Context) (*foreigntopics.Content, []partition, error) {
	content, err := j.scan.Read(ctx)
	switch {
	case err != nil:
		return nil, nil, fmt.Errorf("read it from the broker: %w", err)
	case content.Problem != "":
		return nil, nil, fmt.Errorf("the broker's log cannot be served: %s%sfollow docs/operating/quarantine.md#a-damaged-log", content.Problem, advice.Next)
	case content.IDTaken:
		return nil, nil, errors.New("an earlier cluster wrote it under the topic id that was reserved: run the command again")
	}

	partitions, err := j.awaitPartitions(ctx, content)
	if err != nil {
		return nil, nil, err
	}
	j.result.Losses = lossesOf(partitions)
	if len(j.result.Losses) > 0 && !j.request.AcceptLoss {
		return nil, nil, refuseLosses(j.old.Name, j.result.Losses)
	}
	return content, partitions, nil
}

// command describes the logs for the catalog.
func (j *job) command(ctx context.Context, content *foreigntopics.Content, partitions []partition) (fsm.AdoptTopic, error) {
	replaces := &fsm.Replaced{Topic: j.old.ID, UsedBelow: make(map[int32]int64)}
	var shares []fsm.AdoptedOffset
	for _, p := range partitions {
		shares = append(shares, j.shareOffsets(p.tp)...)
		if p.needsGap() {
			replaces.UsedBelow[p.tp.Partition] = p.committed.FirstNewOffset()
		}
		n := int(p.tp.Partition)
		if n >= len(content.Partitions) {
			continue
		}

		raiseStart(&content.Partitions[n], p.committed.LogStart)
		senders, err := j.senders(ctx, p, content.Senders[n])
		if err != nil {
			return fsm.AdoptTopic{}, fmt.Errorf("read the end of partition %d: %w", n, err)
		}
		content.Senders[n] = senders
	}
	content.KeepSenders()

	adopted := &fsm.Adopted{Sources: []string{cmp.Or(content.CopyID, foreigntopics.NoCopy)}, Partitions: content.Partitions,
		Transactions: content.Transactions, OwnProducers: true}
	return fsm.AdoptTopic{Topic: j.topic, Name: j.old.Name, Groups: uint32(len(j.Node.Groups())), Adopted: adopted, Offsets: shares,
		LastProducer: content.LastProducer, Replaces: replaces}, nil
}

// shareOffsets returns how far the share groups have come in a partition. Its Raft group forgets that when it closes the partition.
func (j *job) shareOffsets(tp fsm.TP) (all []fsm.AdoptedOffset) {
	progress := make(map[string]sharestate.SharePartition)
	j.Node.Group(j.old.Groups[tp.Partition]).Read(func(g *fsm.Group) {
		for group, p := range g.SharePartitions[tp] {
			progress[group] = *p
		}
	})

	j.Node.Catalog().Read(func(g *fsm.Group) {
		for group, p := range progress {
			start, reads := g.Catalog.Consumers.StartOf(sharestate.Key{Group: group, TP: tp})
			if reads && !p.StateEpoch.Before(start.StateEpoch) { // otherwise the group was deleted or reset since
				all = append(all, fsm.AdoptedOffset{Group: []byte(group), Partition: tp.Partition, Offset: p.Start, Share: true})
			}
		}
	})
	return all
}

func (j *job) saveLosses(ctx context.Context) (err error) {
	if j.request.Discard || len(j.result.Losses) == 0 {
		return nil
	}
	var losses []announce.LastReplica
	for _, l := range j.result.Losses {
		lost := fsm.Loss{TP: fsm.TP{Topic: j.old.ID, Partition: l.Partition}, Node: j.Self, From: l.From, To: l.To}
		losses = append(losses, announce.LastReplica{Topic: j.old.Name, Loss: lost})
	}
	j.result.Saved, err = j.Save(ctx, losses)
	return err
}

func (j *job) commit(ctx context.Context, command fsm.AdoptTopic) error {
	for _, part := range command.InParts(partBytes) {
		if _, err := j.submit(ctx, fsm.KindAdoptGroups, part); err != nil {
			return err
		}
	}
	if _, err := j.submit(ctx, fsm.KindAdoptTopic, command); err != nil {
		return err
	}
	j.Log.Warn("adopted a quarantined topic again, as the broker has it", "topic", j.old.Name, "topic-id", j.topic, "was", j.old.ID,
		"partitions-with-losses", len(j.result.Losses), "aborted-transactions", j.result.Aborted)

	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if err := j.Requests.AwaitPartitions(ctx, j.topic, j.old.Name, len(j.old.Groups)); err != nil {
		return fmt.Errorf("it is adopted, but not served yet (lockstep status --wait 1h shows the progress): %w", err)
	}
	return nil
}

func (r *Readopter) submit(ctx context.Context, kind fsm.Kind, body any) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	return r.Requests.Submit(ctx, fsm.CatalogGroup, kind, body)
}
