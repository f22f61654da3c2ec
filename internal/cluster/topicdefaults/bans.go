package topicdefaults

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/watch"
)

// Each node adds its own bans to the catalog. Only the catalog's leader lifts one, when every broker has reported that it is gone.
// Until the catalog has a ban, the other nodes know it from the exchanged settings.

// bansOf returns the bans in one node's settings.
func bansOf(settings map[string]string) (bans fsm.Bans) {
	if settings[synonyms.DeletionDisabled] != "" {
		bans |= fsm.BanTopicDeletion
	}
	if settings[hasLogins] != "" {
		bans |= fsm.BanAdminWithoutLogin
	}
	return bans
}

// reportedBans returns the bans of all nodes whose settings are known.
func (k knowledge) reportedBans() (bans fsm.Bans) {
	for _, settings := range k.nodes {
		bans |= bansOf(settings)
	}
	return bans
}

// remainingBans returns the catalog's bans without those that every member has given up.
func (k knowledge) remainingBans() fsm.Bans {
	if k.count(k.fresh) < len(k.brokers) {
		return k.kept.Bans
	}
	return k.kept.Bans & k.reportedBans()
}

// addOwnBans proposes the bans of this node and its broker, if the catalog lacks one. The node's own do not wait for the broker.
func (d *Defaults) addOwnBans(ctx context.Context, kept fsm.Defaults) {
	own := bansOf(d.withNodeSettings(d.State().Nodes[d.cfg.Self]))
	if own&^kept.Bans == 0 || !d.cfg.Catalog.KeepsBans() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	kept.Bans |= own
	if err := d.cfg.Catalog.Replace(ctx, kept); err != nil {
		d.cfg.Logger.Debug("cannot record this node's bans yet", "error", err)
	}
}

// MayDeleteTopics reports whether clients may delete topics. After a start it waits for the other nodes' settings, because a node
// that was added later may lack the setting that protects the topics. It says yes only with a current copy of the catalog.
func (d *Defaults) MayDeleteTopics(ctx context.Context) (bool, error) {
	for s := range watch.Changes(ctx, d.Changed) {
		if s.DeletionDisabled {
			return false, nil
		}
		if s.Complete {
			kept, err := d.readCurrent(ctx)
			return err == nil && kept.Bans&fsm.BanTopicDeletion == 0, err
		}
	}
	return false, fmt.Errorf("this node does not know yet whether the other nodes allow topics to be deleted: %w", ctx.Err())
}
