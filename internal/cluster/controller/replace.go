package controller

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// With recovery.replace: auto, a node with an empty data_dir and an empty broker asks to replace the member with its id. The
// catalog's leader agrees only if no data can be lost, because the node may just have been started on the wrong disks.

const (
	askReplaceEvery = time.Second
	// replaceRequestTTL is the longest gap between two requests. After a longer gap the checks start over, because the old member
	// may have returned meanwhile.
	replaceRequestTTL = 10 * time.Second
)

// replacer is the catalog leader's state for the node that requests a replacement.
type replacer struct {
	mu     sync.Mutex // held while a request is checked and its replacement proposed
	asker  string     // the requester's incarnation
	asked  time.Time
	marks  reaper // the indexes that the other brokers must reach; see whyMayHoldOnlyCopy
	logged string // the last logged reason for rejecting the request
}

// askForReplacement runs until this node is a member.
func (c *Controller) askForReplacement(ctx context.Context) {
	logged := ""
	for watch.Pause(ctx, askReplaceEvery) && !c.node.Member() {
		if why := c.askOnce(ctx); why != "" && why != logged && ctx.Err() == nil {
			logged = why
			c.log.Warn("this node does not replace a member automatically", "reason", why)
		}
	}
}

// askOnce sends the request to all peers. It returns the reason for a rejection, or "".
func (c *Controller) askOnce(ctx context.Context) (why string) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	witness := c.cfg.Broker().Witness
	if !witness {
		switch topics, err := c.cfg.BrokerTopics(ctx); {
		case err != nil:
			return "" // the broker's health is logged elsewhere
		case topics > 0:
			return "data_dir is empty and the broker has topics; if this node has lost its data_dir, restore it. Otherwise " + advice.Replace
		}
	}
	request := []byte(addressAndRole(c.node.Address(c.cfg.Self), witness))
	responses, _ := peercall.AskAll(raftnode.Without(c.node.Peers(), c.cfg.Self), func(id int32) ([]byte, error) {
		return c.node.Call(ctx, id, transport.MethodReplace, request) // the join code reports unreachable peers
	})
	for _, response := range responses {
		why = max(why, string(response)) // only the catalog's leader gives a reason
	}
	return why
}

// addressAndRole describes a node's address and role, which must be equal for the old member and its replacement. Nodes compare
// this text, so it must not change between releases.
func addressAndRole(address string, witness bool) string {
	if witness {
		return "the witness at " + address
	}
	return "a node with a broker at " + address
}

// handleReplace serves transport.MethodReplace. The request is the caller's addressAndRole. The response is the reason for a
// rejection; it is empty on success, and if this node does not lead the catalog.
func (c *Controller) handleReplace(ctx context.Context, from transport.Hello, asker []byte) ([]byte, error) {
	if c.node.Catalog().Leading.Get() == nil {
		return nil, nil
	}
	r := &c.replacer
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, err
	}
	_, nodes := c.node.CatalogNodes()
	old := nodes[from.NodeID]
	if old == nil || !old.BelongsInGroups() || old.Incarnation == from.Incarnation {
		return nil, nil // there is nobody to replace
	}
	if r.asker != from.Incarnation || time.Since(r.asked) > replaceRequestTTL {
		r.asker = from.Incarnation
		r.marks.markedNode = 0
		r.logged = ""
	}
	r.asked = time.Now()
	err := c.checkReplace(old, string(asker), nodes)
	if err == nil {
		_, err = c.RemoveNode(ctx, old.ID, true)
	}
	if err == nil {
		c.log.Warn("replacing a member that came back with empty disks", "node", old.ID, "incarnation", old.Incarnation, "new", from.Incarnation)
		return nil, nil
	}
	if err.Error() != r.logged {
		r.logged = err.Error()
		c.log.Warn("cannot replace a member automatically yet", "node", old.ID, "reason", err)
	}
	return []byte(err.Error()), nil
}

// checkReplace returns why a member must not be replaced by an empty node with that address and role. The
// caller holds c.replacer.mu.
func (c *Controller) checkReplace(old *fsm.CatalogNode, asker string, nodes map[int32]*fsm.CatalogNode) error {
	announced := c.view.Announcements()
	switch {
	case !c.cfg.AutoReplace:
		return fmt.Errorf("node %d leads the catalog, and has recovery.replace: manual", c.cfg.Self)
	case asker != addressAndRole(old.Raft, old.Witness):
		return fmt.Errorf("node %d was %s, but the empty node has a different address or role", old.ID, addressAndRole(old.Raft, old.Witness))
	case reachableByAnyNode(announced)[old.ID]:
		c.replacer.marks.markedNode = 0
		return fmt.Errorf("the old node %d still runs", old.ID)
	}
	others := raftnode.Without(c.node.Remaining(c.node.ListedNodes(nodes)), old.ID)
	if bad := c.unfit(others, announced); len(bad) > 0 {
		return fmt.Errorf("all other members must be healthy: %w", bad[0])
	}
	if why := c.whyMayHoldOnlyCopy(&c.replacer.marks, old.ID, nodes, announced); why != "" {
		return errors.New("the old disks may have the only copy of some records: " + why)
	}
	return nil
}
