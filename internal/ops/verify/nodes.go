package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
)

// target is a node whose broker is compared.
type target struct {
	id     int32
	addr   string        // of its admin port, as reached from here
	broker status.Broker // as the node itself reports it
}

// newTarget returns the node that responded at addr with st.
func newTarget(addr string, st *status.Cluster) target {
	t := target{id: st.NodeID, addr: addr, broker: st.AskedNode().Broker}
	t.broker.State = cmp.Or(t.broker.State, "unknown")
	return t
}

// findNodes asks the given addresses and finds the other nodes by their registered
// addresses. It returns the nodes that cannot be compared, with the reason.
func (r *run) findNodes(ctx context.Context) (missing []string, err error) {
	found := make(map[int32]target)
	var known *status.Cluster
	var errs []error
	for _, addr := range r.cfg.Addrs {
		st, _, err := r.client.Status(ctx, addr)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if known == nil {
			known = &st
		} else if known.ClusterID != st.ClusterID {
			return nil, fmt.Errorf("%w: node %d of %s, and %s belongs to %s", ErrOtherCluster, known.NodeID, known.ClusterID, addr, st.ClusterID)
		}
		found[st.NodeID] = newTarget(addr, &st)
	}
	if i := slices.IndexFunc(errs, admin.NeedsLogin); i >= 0 && known == nil {
		return nil, errs[i]
	}
	if known == nil {
		return nil, fmt.Errorf("%w\n%w", ErrNoNode, errors.Join(errs...))
	}
	for _, g := range known.Groups {
		if g.Placed != nil {
			r.placed[g.Group] = g.Placed
		}
	}
	for i := range known.Nodes {
		n := &known.Nodes[i]
		if n.Witness {
			continue // it has no broker
		}
		t, ok := found[n.ID]
		if !ok {
			if t, err = r.reach(ctx, known.ClusterID, n); err != nil {
				r.report.Unchecked = append(r.report.Unchecked, n.ID)
				missing = append(missing, fmt.Sprintf("node %d cannot be queried: %v", n.ID, err))
				continue
			}
		}
		if b := t.broker; b.State != "up" {
			r.report.Unchecked = append(r.report.Unchecked, n.ID)
			missing = append(missing, fmt.Sprintf("the broker of node %d is %s: %s", n.ID, b.State, cmp.Or(b.Error, "lockstep status may say why")))
			continue
		}
		r.nodes = append(r.nodes, t)
	}
	slices.SortFunc(r.nodes, func(a, b target) int { return int(a.id - b.id) })
	return missing, nil
}

// reach queries a node at its registered admin address, and verifies its id: a loopback address may reach a different node.
func (r *run) reach(ctx context.Context, clusterID string, n *status.Node) (target, error) {
	if n.Admin == "" {
		return target{}, errors.New("it registered no admin address; name it with --admin")
	}
	addr := admin.RegisteredURL(n.Admin)
	st, _, err := r.client.Status(ctx, addr)
	switch {
	case err != nil:
		return target{}, fmt.Errorf("%w; if it runs, name its admin address with --admin", err)
	case st.NodeID != n.ID || st.ClusterID != clusterID:
		return target{}, fmt.Errorf("%s belongs to node %d of cluster %s; name its admin address with --admin",
			addr, st.NodeID, st.ClusterID)
	}
	return newTarget(addr, &st), nil
}
