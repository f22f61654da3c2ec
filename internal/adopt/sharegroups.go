package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
	"lockstep/internal/sys/stall"
)

// A share group moves between a broker and the cluster with its configs and start offsets. No Kafka request reads or
// sets which records above a start offset are acknowledged, so those are delivered again.

// ShareBroker is the part of broker.Admin that writes share group offsets and group configs.
type ShareBroker interface {
	AlterShareOffsets(ctx context.Context, group string, offsets []broker.TopicOffset) (missing int, err error)
	GroupConfigs(ctx context.Context) (map[string]map[string]string, error)
	ReplaceGroupConfig(ctx context.Context, group string, config map[string]string) error
}

// handBackShares writes the group configs and share group offsets to the local broker. The caller has synced the catalog.
func (a *Adopter) handBackShares(ctx context.Context, ignoreMembers bool, r *LeaveReport) error {
	var configs map[string]map[string]string
	occupied, ours := make(map[string]bool), make(map[string]bool)
	a.node.Catalog().Read(func(g *fsm.Group) {
		configs = maps.Clone(g.Catalog.Consumers.Configs)
		for name, group := range g.Catalog.Consumers.Groups {
			if group.UpdateType() != consumers.ConsumerGroupUpdate { // a consumer group's configs may never have been imported
				ours[name] = true
			}
			if group.UpdateType() == consumers.ShareGroupUpdate {
				occupied[name] = group.HasMembers() && !ignoreMembers
			}
		}
	})
	if len(configs)+len(ours) == 0 {
		return nil
	}
	before, err := a.cfg.Shares.GroupConfigs(ctx)
	for name := range before {
		if ours[name] && configs[name] == nil { // deleted in the cluster since the import
			configs[name] = map[string]string{}
		}
	}
	note := func(name string, failed error) {
		switch {
		case failed == nil:
			stall.Progress(ctx)
		case errors.Is(failed, broker.ErrUnsupported):
			r.Unsupported = append(r.Unsupported, name)
		case errors.Is(failed, broker.ErrGroupOccupied):
			r.Occupied = append(r.Occupied, name)
		default:
			err = cmp.Or(err, failed)
		}
	}
	for name, config := range configs {
		note(name, a.cfg.Shares.ReplaceGroupConfig(ctx, name, config))
	}
	for _, name := range slices.Sorted(maps.Keys(occupied)) {
		if occupied[name] {
			note(name, broker.ErrGroupOccupied)
		} else {
			note(name, a.handBackShareOffsets(ctx, name, r))
		}
	}
	r.Unsupported = slices.Compact(slices.Sorted(slices.Values(r.Unsupported)))
	return err
}

func (a *Adopter) handBackShareOffsets(ctx context.Context, name string, r *LeaveReport) error {
	positions, err := a.cfg.SharePositions(ctx, name)
	if err != nil {
		return fmt.Errorf("read the offsets of share group %q: %w", name, err)
	}
	var offsets []broker.TopicOffset
	var again int64
	for _, p := range positions {
		offsets, again = append(offsets, broker.TopicOffset{Topic: p.Topic, Partition: p.Partition, Offset: p.Start}), again+p.Done
	}
	missing, err := a.cfg.Shares.AlterShareOffsets(ctx, name, offsets)
	if err == nil {
		r.Groups, r.Offsets, r.Missing, r.Again = r.Groups+1, r.Offsets+len(offsets)-missing, r.Missing+missing, r.Again+again
	}
	return err
}

// addGroupConfigs adds the configs of the groups that read the topic. The cluster's first topic imports all group configs; later
// ones do not, which would resurrect deleted ones.
func (a *Adopter) addGroupConfigs(command *fsm.AdoptTopic, all []consumers.GroupConfig) {
	first, reads := false, make(map[string]bool)
	for _, o := range command.Offsets {
		reads[string(o.Group)] = true
	}
	a.node.Catalog().Read(func(g *fsm.Group) { first = len(g.Catalog.Topics) == 0 })
	command.GroupConfigs = slices.DeleteFunc(slices.Clone(all), func(config consumers.GroupConfig) bool { return !first && !reads[string(config.Group)] })
}
