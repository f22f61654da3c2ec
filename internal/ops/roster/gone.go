package roster

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/admin"
)

// IsGone reports whether one of the nodes at addrs knows that a node was removed from the cluster. It asks them all at once, so that
// a machine that is off does not use up the time.
func IsGone(ctx context.Context, client *admin.Client, addrs []string, clusterID string, id int32) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	gone := make([]bool, len(addrs))
	var asking errgroup.Group
	for i, addr := range addrs {
		asking.Go(func() error {
			_, members, err := Goal{ClusterID: clusterID}.Members(ctx, client, []string{addr})
			if err != nil {
				return err
			}
			m := find(members, id)
			gone[i] = m == nil || m.State == stateGone
			cancel()
			return nil
		})
	}
	_ = asking.Wait() // a node that does not respond says nothing
	return slices.Contains(gone, true)
}
