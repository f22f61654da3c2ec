package backup

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
)

// NewestEnds returns the highest offsets that were used or reserved at the newest restore points of the cluster that has this catalog.
// They are higher than a node's own if the cluster has gone on without that node. It may have done so in another folder, after the
// recovery of another node, so the cluster's other folders count too if they have a point after since.
//
// The ends that were read before an error are returned with it.
func NewestEnds(ctx context.Context, a *archive.Archive, clusterID string, c *fsm.Catalog, since time.Time) (map[fsm.TP]int64, error) {
	stored, err := readNotes(c.Backup)
	if err != nil {
		return nil, err
	}
	origin := format.ClusterFolder(clusterID, uint64(c.TopicSeed))
	own := origin + stored.Fork.Suffix

	// The catalog's own folder comes first, because listing a large store may use up the caller's time.
	ends := make(map[fsm.TP]int64)
	listing, err := a.List(ctx, own)
	if err != nil {
		return ends, err
	}
	if err := raiseEnds(ctx, a, listing, own, time.Time{}, ends); err != nil {
		return ends, err
	}

	if listing, err = a.List(ctx, ""); err != nil {
		return ends, err
	}
	for _, folder := range listing.ClusterFolders() {
		if folder == own || format.Origin(folder) != origin {
			continue
		}
		if err := raiseEnds(ctx, a, listing, folder, since, ends); err != nil {
			return ends, err
		}
	}
	return ends, nil
}

// raiseEnds raises ends to those of a folder's newest point, unless that point is older than since.
func raiseEnds(ctx context.Context, a *archive.Archive, listing *archive.Listing, folder string, since time.Time, ends map[fsm.TP]int64) error {
	var newest archive.Point
	var generation *archive.Generation
	for _, g := range listing.Generations {
		point, found := g.Newest(time.Time{}, false)
		if found && g.ClusterFolder == folder && point.TimeMs >= newest.TimeMs {
			newest = point
			generation = g
		}
	}
	if generation == nil || newest.Time().Before(since) {
		return nil
	}

	chain, err := generation.Chain(newest)
	if err != nil {
		return err
	}
	state, err := a.State(ctx, chain)
	if err != nil {
		return err
	}
	for at, p := range state.Partitions {
		ends[fsm.TP(at)] = max(ends[fsm.TP(at)], p.FirstNewOffset())
	}
	return nil
}
