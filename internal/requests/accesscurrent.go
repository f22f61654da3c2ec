package requests

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// accessCheckTimeout bounds each of AccessCurrent's two attempts: the leader, then the other nodes.
const accessCheckTimeout = 2 * time.Second

// AccessCurrent returns nil if this node's catalog has every ACL, quota and user change that was acknowledged before the call.
// If the catalog's leader is unreachable, it asks the other nodes instead, so a node behind a broken link keeps serving until
// one of these changes. Safe for concurrent use.
func (rq *Requests) AccessCurrent(ctx context.Context) error {
	direct, cancel := context.WithTimeout(ctx, accessCheckTimeout)
	defer cancel()
	err := rq.CatalogCurrent(direct)
	if err == nil || errors.Is(err, errCatalogDiverged) { // the revision of a diverged catalog says nothing about its content
		return err
	}
	ctx, enough := context.WithTimeout(ctx, accessCheckTimeout)
	defer enough()
	results := watch.Gather(raftnode.Without(rq.node.Peers(), rq.cfg.Self), func(id int32) error {
		err := rq.compareAccess(ctx, id)
		if err == nil {
			enough()
		}
		return err
	})
	for _, why := range results {
		if why == nil {
			return nil
		}
		err = errors.Join(err, why)
	}
	return err
}

// compareAccess returns nil if the local revision of ACLs, quotas and users is at least node id's quorum-confirmed revision.
func (rq *Requests) compareAccess(ctx context.Context, id int32) error {
	response, err := rq.node.Call(ctx, id, transport.MethodAccessRevision, nil)
	switch {
	case err != nil:
		return fmt.Errorf("ask node %d: %w", id, err)
	case len(response) != 8:
		return fmt.Errorf("node %d responds with %d bytes in place of a revision", id, len(response))
	}
	theirs := binary.BigEndian.Uint64(response)
	own := rq.accessRevision()
	if own < theirs {
		return fmt.Errorf("node %d has revision %d of ACLs, quotas and users, and this node has %d", id, theirs, own)
	}
	return nil
}

func (rq *Requests) accessRevision() (revision uint64) {
	rq.node.Catalog().Read(func(g *fsm.Group) { revision = g.Catalog.Access.Revision })
	return revision
}

// handleAccessRevision serves transport.MethodAccessRevision.
func (rq *Requests) handleAccessRevision(ctx context.Context, _ transport.Hello, _ []byte) ([]byte, error) {
	if err := rq.CatalogCurrent(ctx); err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint64(nil, rq.accessRevision()), nil
}
