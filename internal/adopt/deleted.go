package adopt

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
)

// A broker keeps a deleted topic if its node lost data_dir before it applied the deletion. The topic then looks like one from
// before Lockstep. So the catalog remembers deleted names, to prevent their automatic adoption.

// warnAtDeletedNames is the number of remembered names of deleted topics at which status warns of their limit.
const warnAtDeletedNames = fsm.MaxDeletedNames * 4 / 5

var errMayBeDeleted = errors.New("a topic of that name may have been deleted, so only `lockstep adopt NAME` adopts it")

func mayBeDeleted(n *raftnode.Node, name string) (may bool) {
	n.Catalog().Read(func(g *fsm.Group) { may = g.Catalog.MayBeDeleted(name) })
	return may
}

// refuseDeleted rejects an automatic adoption that could resurrect a deleted topic. It runs after the topic id is reserved,
// because a later creation and deletion would invalidate the reservation.
func (a *Adopter) refuseDeleted(ctx context.Context, o AdoptRequest) error {
	if !o.automatic {
		return nil
	}
	if err := a.requests.CatalogCurrent(ctx); err != nil {
		return err
	}
	if mayBeDeleted(a.node, o.Topic) {
		return fmt.Errorf("%w: %w", ErrNotAdoptable, errMayBeDeleted)
	}
	return nil
}

// deletedWarnings warns of deleted topics that brokers still hold, and of the limit on remembered names.
func (a *Adopter) deletedWarnings() (warnings []finding.Finding) {
	if names := a.deleted.Get(); len(names) > 0 {
		warnings = append(warnings, finding.New(finding.Unadopted, "brokers hold %d topics that may have been deleted, such as %s", len(names), names[0]).
			WithNext("run lockstep adopt, which lists them, and ask their owners whether they are needed"))
	}

	// `lockstep init` sets topics.adopt to all for the migration alone, so only the owner who chose auto needs to know the limit.
	var names int
	a.node.Catalog().Read(func(g *fsm.Group) { names = g.Catalog.DeletedNames() })
	if a.cfg.AutoAdopt && a.cfg.TakeOver == nil && names >= warnAtDeletedNames {
		warnings = append(warnings, finding.New(finding.DeletedNames, "the catalog has %d of at most %d names of deleted topics, and from that limit on "+
			"topics on the brokers are adopted only by `lockstep adopt NAME`", names, fsm.MaxDeletedNames))
	}
	return warnings
}
