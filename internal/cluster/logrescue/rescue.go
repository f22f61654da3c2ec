// Package logrescue saves records from the Raft logs before an operator accepts their loss with lockstep accept-loss.
//
// Records that no broker has any more may still be in a Raft log from which no replica can continue. The log may belong to a
// witness, which has no broker, or to a node whose replica must be rebuilt, or the entries may precede the point from which the
// node replays its log. The offsets of these records are given up, but their contents are written to files from which the operator
// can produce them again.
//
// These records are saved regardless of recovery.save_bytes. If a running node does not respond, or data_dir has no room, the loss
// is not accepted unless the operator passes --discard. A transaction that is open at that time counts as unfinished, so its
// records stay saved. Records that an earlier rebuild saved are produced first, even if they are newer.
//
// Producing the saved records can create duplicates in three cases: the producer got no acknowledgement and sent a record again,
// another node saved the record too, or the broker has the record in a batch that was compacted or rewritten.
package logrescue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/saved"
	"lockstep/transport"
)

const (
	startTimeout = 10 * time.Second
	pageTimeout  = 10 * time.Minute // the first page takes several readings of the whole log
)

// Report says what was saved.
type Report struct {
	Saved    []saved.Entry `json:"saved"`
	Warnings []string      `json:"warnings,omitempty"`
}

// Rescuer runs on the node at which losses are accepted. Safe for concurrent use.
type Rescuer struct {
	Self    int32
	Local   *Server
	Monitor *monitor.Monitor
	Views   *clientview.Publisher
	Store   *saved.Store

	saving sync.Mutex // a Server keeps one stream for each node
}

// Save finds the lost records in the Raft logs of the running nodes, and writes them to the store.
func (r *Rescuer) Save(ctx context.Context, losses []announce.LastReplica) (report Report, err error) {
	if !r.saving.TryLock() {
		return report, errors.New("another lockstep accept-loss is reading the Raft logs: wait until it has ended")
	}
	defer r.saving.Unlock()

	byGroup := make(map[*raftnode.Group][]announce.LastReplica)
	for _, l := range losses {
		g := r.Views.GroupOf(l.TP.Topic, l.TP.Partition)
		if g == nil {
			return report, fmt.Errorf("topic %s was deleted", l.Topic)
		}

		start, _, _ := monitor.CommittedOffsets(g, l.TP)
		l.From = max(l.From, start) // deleted records stay deleted
		if l.From < l.To {
			byGroup[g] = append(byGroup[g], l)
		}
	}

	for _, g := range r.Local.node.Groups() {
		if err := r.saveGroup(ctx, g, byGroup[g], &report); err != nil {
			return report, fmt.Errorf("nothing was accepted, because the records in the logs of Raft group %d are not saved: %w; "+
				"run the command again, or pass --discard to give up those records too", g.ID, err)
		}
	}

	slices.Sort(report.Warnings)
	report.Warnings = slices.Compact(report.Warnings)
	return report, nil
}

func (r *Rescuer) saveGroup(ctx context.Context, g *raftnode.Group, losses []announce.LastReplica, report *Report) error {
	q := request{Group: g.ID, Applied: g.Log().Applied().Get()}
	bySource := make(map[int32][]announce.LastReplica)
	for _, l := range losses { // one by one, because a spool has only some partitions
		source, err := r.longestLog(ctx, g, request{Group: q.Group, Applied: q.Applied, Losses: []fsm.Loss{l.Loss}})
		if err != nil {
			return err
		}
		if source != 0 {
			bySource[source] = append(bySource[source], l)
		}
	}

	for _, source := range slices.Sorted(maps.Keys(bySource)) {
		if err := r.saveFrom(ctx, source, q, bySource[source], report); err != nil {
			return err
		}
	}
	return nil
}

func (r *Rescuer) saveFrom(ctx context.Context, source int32, q request, losses []announce.LastReplica, report *Report) error {
	collector := r.Store.Collect()
	defer collector.Close()
	for _, l := range losses {
		q.Losses = append(q.Losses, l.Loss)
		collector.Expect(l.Topic, l.Loss)
	}

	uncertain := make(map[fsm.TP]bool)
	err := r.fetch(ctx, source, q, func(f found) error {
		uncertain[f.TP] = uncertain[f.TP] || f.Uncertain
		return collector.Add(f.TP, f.Batch)
	})
	if err != nil {
		return fmt.Errorf("copy them from node %d: %w", source, err)
	}

	for _, l := range losses {
		e, err := collector.Commit(l.TP)
		if err != nil {
			return err
		}
		report.add(e, l.Unacknowledged, uncertain[l.TP])
	}
	return nil
}

func (r *Report) add(e saved.Entry, unacknowledged, uncertain bool) {
	if e.Records == 0 {
		return
	}

	r.Saved = append(r.Saved, e)
	if unacknowledged {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the saved records of %s/%d were never acknowledged: "+
			"if their producers send them again, discard them", e.Topic, e.Partition))
	}
	if uncertain {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the saved records of %s/%d may include some that are not lost, or were refused: "+
			"look at them first, with lockstep saved produce --to", e.Topic, e.Partition))
	}
}

// longestLog returns the running node whose log reaches furthest back, or 0 if all logs are empty. That log contains every entry
// that the other logs have.
func (r *Rescuer) longestLog(ctx context.Context, g *raftnode.Group, q request) (node int32, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	known := r.Monitor.Known()
	voters := g.Voters()
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(known)), func(id int32) bool {
		return id == r.Self || !slices.Contains(voters, id) || known[id].Groups[g.ID].Role == announce.RoleAway
	})

	var lowest uint64
	for _, id := range append([]int32{r.Self}, others...) {
		switch first, err := logStartCall.Ask(ctx, r, id, q); {
		case err != nil:
			return 0, fmt.Errorf("node %d is up, but cannot be reached or has not caught up: %w", id, err)
		case first != 0 && (node == 0 || first < lowest):
			node = id
			lowest = first
		}
	}
	return node, nil
}

func (r *Rescuer) fetch(ctx context.Context, node int32, q request, visit func(found) error) error {
	return decodeFound(&pages{next: func() ([]byte, error) {
		ctx, cancel := transport.WithIdleTimeout(ctx, pageTimeout)
		defer cancel()

		page, err := lostBatchesCall.Ask(ctx, r, node, q)
		q = request{Page: q.Page + 1}
		return page, err
	}}, visit)
}

func decodeFound(stream io.Reader, visit func(found) error) error {
	in := json.NewDecoder(stream)
	for {
		var f found
		err := in.Decode(&f)
		if err == io.EOF { //nolint:errorlint // errors.Is would take a lost connection for the end
			return nil
		}
		if err == nil {
			err = visit(f)
		}
		if err != nil {
			return err
		}
	}
}

// Call implements peercall.Caller, for this node too.
func (r *Rescuer) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	if node == r.Self {
		return r.Local.handlers[method](ctx, transport.Hello{NodeID: node}, payload)
	}
	return r.Local.node.Call(ctx, node, method, payload)
}
