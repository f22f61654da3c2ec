package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/quorum"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

const requestTimeout = 10 * time.Second

// AddNode adds a node at a Raft address. Without an address it cancels the removal of a node that is still leaving. It is safe
// for concurrent use, on any node.
func (c *Controller) AddNode(ctx context.Context, id int32, address string) error {
	return c.addNode(ctx, fsm.AddNode{ID: id, Raft: address})
}

func (c *Controller) addNode(ctx context.Context, order fsm.AddNode) error {
	id := order.ID
	address := order.Raft
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return fmt.Errorf("this needs a majority of the nodes: %w", err)
	}
	_, nodes := c.node.CatalogNodes()
	n := nodes[id]
	switch leaving := n != nil && n.State == fsm.NodeLeaving; {
	case leaving && address != "":
		return fmt.Errorf("node %d is leaving: wait until it is gone, or cancel the removal: run the same command without --address", id)
	case leaving:
		c.log.Info("a removal is cancelled", "node", id)
		return c.proposeRequest(ctx, fsm.KindKeepNode, fsm.KeepNode{ID: id, StateIndex: n.StateIndex})
	case address == "":
		return fmt.Errorf("node %d is not leaving: to add a node, pass its address (--address HOST:PORT)", id)
	}
	if other := c.nodeAt(address, id, nodes); other != 0 {
		return fmt.Errorf("node %d is at %s: give node %d another address, or remove node %d first", other, address, id, other)
	}
	return c.proposeRequest(ctx, fsm.KindAddNode, order)
}

// nodeAt returns another node of the cluster that has the Raft address, 0 if there is none.
func (c *Controller) nodeAt(address string, id int32, nodes map[int32]*fsm.CatalogNode) int32 {
	for _, other := range c.node.ListedNodes(nodes) {
		at := c.node.Address(other)
		if n := nodes[other]; n != nil && n.Raft != "" {
			at = n.Raft
		}
		if other != id && at == address {
			return other
		}
	}
	return 0
}

// RemoveNode begins to remove a node. If again is set, the cluster then awaits a replacement with the same id. The request is
// rejected unless a majority of the remaining nodes is healthy and has complete replicas. It returns warnings for the operator.
// It is safe for concurrent use, on any node.
func (c *Controller) RemoveNode(ctx context.Context, id int32, again bool) (warnings []string, err error) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("this needs a majority of the nodes: %w", err)
	}
	if err := c.checkLeave(id); err != nil {
		return nil, err
	}
	if err := c.checkOwnRecords(ctx, id); err != nil {
		return nil, err
	}
	refused := c.refusedPartitions(id)
	warnings = c.ownTopicsWarnings(id)
	warnings = append(warnings, unreplicatedWarnings(c.view.LastKnown(id))...)
	warnings = append(warnings, keyConflictWarnings(c.view.Announcements())...)
	if err := c.proposeRequest(ctx, fsm.KindRemoveNode, fsm.RemoveNode{ID: id, Replace: again}); err != nil {
		return nil, err
	}
	if len(refused) > 0 {
		parts := strings.Join(refused, ", ")
		c.log.Warn("removing an unreachable node that may hold the only copy of batches that other brokers refuse; they will be lost",
			"node", id, "partitions", parts, "next", "keep its broker's data until you know that nobody needs it")
		warnings = append(warnings, fmt.Sprintf("node %d is unreachable, and other brokers refuse batches of %s: those that only its broker holds are lost to the cluster; keep its broker's data until you know that nobody needs it", id, parts))
	}
	return append(warnings, writtenOffWarnings(c.view.Announcements())...), nil
}

// unreplicatedWarnings names the records that would leave the cluster with a node. a is nil if the node has never sent an
// announcement.
func unreplicatedWarnings(a *announce.Announcement) []string {
	if a == nil || a.Recovery == nil || a.Recovery.Saved+a.Recovery.Unsaved == 0 {
		return nil
	}
	return []string{fmt.Sprintf("node %d has %d records that no other node has: keep its data_dir/saved and its broker's data, "+
		"and see docs/operating/saved-records.md", a.Node, a.Recovery.Saved+a.Recovery.Unsaved)}
}

// refusedPartitions lists the partitions in which brokers reject a committed batch, if node id is unreachable. Its broker may
// have the only copy of such a batch.
func (c *Controller) refusedPartitions(id int32) []string {
	announced := c.view.Announcements()
	if announced[id] != nil {
		return nil // it is reachable, so it is asked before any truncation
	}
	var out []string
	for _, a := range announced {
		for i := range a.Groups {
			rep := &a.Groups[i]
			for tp := range rep.Table.Listed[replicastate.Refused].All() {
				out = append(out, c.topicName(rep, tp.Topic)+"/"+itoa(tp.Partition))
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (c *Controller) checkLeave(id int32) error {
	_, nodes := c.node.CatalogNodes()
	if n := nodes[id]; n == nil || n.State == fsm.NodeAwaited || n.State == fsm.NodeGone {
		return nil // the catalog rejects the request with a better reason
	}
	announced := c.view.Announcements()
	stay := raftnode.Without(c.node.Remaining(c.node.Catalog().Voters()), id)
	if len(stay) == 0 {
		return fmt.Errorf("node %d is the only voter, so it can be neither removed nor replaced, and its broker has the only copy: "+
			"to go on without Lockstep, run lockstep leave --keep-this-broker; if a disk is lost, see %s", id, finding.OnlyNodePage)
	}
	unfit := func(ids []int32) []error { return c.unfit(ids, announced) }
	if c.view.Known()[id] == nil { // only if the node is down: a running one could still restore the lost records
		unfit = func(ids []int32) []error { return c.unfit(c.withoutWrittenOff(ids, announced), announced) }
	}
	bad := unfit(stay)
	if group, ok := c.completeWithout(id, announced); !ok {
		return fmt.Errorf("without node %d a majority of the others that hold Raft group %d would not be healthy: %w; fix that first", id, group, errors.Join(bad...))
	}
	if len(stay)-len(bad) < quorum.Majority(len(stay)) {
		return fmt.Errorf("without node %d a majority of the other %d would not be healthy: %w; %s", id, len(stay), errors.Join(bad...), lossHint)
	}
	// A witness votes but has no replicas, so also check the brokers alone. The catalog never removes the last broker.
	brokers := c.node.WithBroker(stay)
	if bad := unfit(brokers); len(brokers) > 0 && len(brokers)-len(bad) < quorum.Majority(len(brokers)) {
		return fmt.Errorf("without node %d a majority of the other %d brokers would not be healthy: %w; %s", id, len(brokers), errors.Join(bad...), lossHint)
	}

	if c.countReplicas(announced).RemovalBreaksQuorum(id) {
		return fmt.Errorf("without node %d the others would have no majority, because they do not reach each other: "+
			"repair the link that lockstep status names, and run the command again", id)
	}
	return nil
}

// unhealthy returns an error for each node of ids that is not healthy.
func unhealthy(ids []int32, announced map[int32]*announce.Announcement) (bad []error) {
	for _, id := range ids {
		if why := announce.UnhealthyReason(announced[id]); why != "" {
			bad = append(bad, fmt.Errorf("node %d %s", id, why))
		}
	}
	return bad
}

// proposeRequest is like submit, but relies on the caller's longer requestTimeout.
func (c *Controller) proposeRequest(ctx context.Context, kind fsm.Kind, body any) error {
	_, err := c.requests.Submit(ctx, fsm.CatalogGroup, kind, body)
	return err
}

// transferRequest is the request of transport.MethodTransfer.
type transferRequest struct {
	Group uint32 `json:"group"`
	To    int32  `json:"to"` // 0: the best follower
}

// Transfer transfers a group's leadership to a node, or to the best follower if to is 0. It returns when the new leader is known,
// or when the transfer has failed. It is safe for concurrent use, on any node.
func (c *Controller) Transfer(ctx context.Context, group uint32, to int32) error {
	g := c.node.Group(group)
	if g == nil {
		return fmt.Errorf("there is no Raft group %d", group)
	}
	leader := g.Leader.Get()
	switch leader {
	case 0:
		return fmt.Errorf("Raft group %d has no leader now", group)
	case c.cfg.Self:
		return c.transferHere(ctx, transferRequest{group, to})
	}
	ctx, cancel := context.WithTimeout(ctx, 2*c.electionStepTimeout(g, newLeaderTimeout))
	defer cancel()
	_, err := transferCall.Ask(ctx, c.node, leader, transferRequest{group, to})
	return err
}

func (c *Controller) transferHere(ctx context.Context, o transferRequest) error {
	g := c.node.Group(o.Group)
	if g == nil || g.Leading.Get() == nil {
		return fmt.Errorf("node %d does not lead Raft group %d", c.cfg.Self, o.Group)
	}
	announced := c.view.Announcements()
	to := o.To
	if to == 0 {
		to = c.bestFollower(g, announced)
	}
	switch {
	case to == c.cfg.Self:
		return nil
	case to == 0:
		return fmt.Errorf("no other node is eligible to lead Raft group %d", o.Group)
	case o.To != 0 && c.isDrained(to):
		return fmt.Errorf("node %d is drained: run lockstep undrain %[1]d first", to)
	}
	if why := announce.UnhealthyReason(announced[to]); why != "" {
		return fmt.Errorf("node %d %s", to, why)
	}
	if err := c.runTransfer(ctx, g, planned(to, byOperator)); err != nil {
		return err
	}
	return awaitNewLeader(ctx, c.electionStepTimeout(g, newLeaderTimeout), &g.Leader, c.cfg.Self, o)
}

var transferCall = peercall.NewMethod[transferRequest, peercall.None](transport.MethodTransfer, "a request to transfer leadership")

// handleTransfer serves transferCall.
func (c *Controller) handleTransfer(ctx context.Context, o transferRequest) (peercall.None, error) {
	return peercall.None{}, c.transferHere(ctx, o)
}

// completeWithout returns false and the first group with an explicit placement whose remaining nodes would have no healthy
// majority without node id. A node that is still joining does not count.
func (c *Controller) completeWithout(id int32, announced map[int32]*announce.Announcement) (group uint32, ok bool) {
	_, nodes := c.node.CatalogNodes()
	joining := func(id int32) bool { return nodes[id] != nil && nodes[id].State == fsm.NodeJoining }
	places := c.node.Placements()
	for _, group := range slices.Sorted(maps.Keys(places)) {
		p := places[group]
		others := slices.DeleteFunc(raftnode.Without(p.Nodes, id), joining)
		if p.Includes(id) && len(others) > 0 && len(others)-len(c.unfit(others, announced)) < quorum.Majority(len(others)) {
			return group, false
		}
	}
	return 0, true
}
