package backup

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// NewestEnds returns the log end offsets at the newest restore point of the cluster that has this catalog. They are higher than a
// node's own if the cluster has gone on without that node.
func NewestEnds(ctx context.Context, a *archive.Archive, clusterID string, c *fsm.Catalog) (map[fsm.TP]int64, error) {
	stored, err := readNotes(c.Backup)
	if err != nil {
		return nil, err
	}
	folder := format.ClusterFolder(clusterID, uint64(c.TopicSeed)) + stored.Fork.Suffix
	listing, err := a.List(ctx, folder)
	if err != nil {
		return nil, err
	}

	var newest archive.Point
	var generation *archive.Generation
	for _, g := range listing.Generations {
		point, found := g.Newest(time.Time{}, false)
		if found && g.ClusterFolder == folder && point.TimeMs >= newest.TimeMs {
			newest = point
			generation = g
		}
	}
	if generation == nil {
		return nil, nil
	}

	chain, err := generation.Chain(newest)
	if err != nil {
		return nil, err
	}
	state, err := a.State(ctx, chain)
	if err != nil {
		return nil, err
	}
	ends := make(map[fsm.TP]int64, len(state.Partitions))
	for tp, p := range state.Partitions {
		ends[fsm.TP{Topic: tp.Topic, Partition: tp.Partition}] = p.End
	}
	return ends, nil
}
