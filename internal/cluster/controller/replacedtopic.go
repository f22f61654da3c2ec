package controller

import (
	"context"
	"maps"
	"slices"

	"lockstep/fsm"
)

// closeReplaced closes the partitions of the topic whose place t has taken. The catalog has already forgotten that topic.
func (c *Controller) closeReplaced(ctx context.Context, index uint64, t *fsm.CatalogTopic) error {
	if t.Replaces == nil {
		return nil
	}
	_, err := c.inGroups(ctx, t.Groups, fsm.KindClose, func(uint32) any {
		return fsm.Close{CatalogIndex: index, Topic: t.Replaces.Topic, Name: t.Name}
	})
	return err
}

// skipUsedOffsets makes the new partitions reserve the offsets of the replaced topic, before clients can write to them.
func (c *Controller) skipUsedOffsets(ctx context.Context, t *fsm.CatalogTopic) error {
	if t.Replaces == nil {
		return nil
	}
	gaps := t.ReservationsAfterAdoption()
	_, err := c.inGroups(ctx, slices.Collect(maps.Keys(gaps)), fsm.KindReserveOffsets, func(group uint32) any {
		return fsm.ReserveOffsets{Reservations: gaps[group]}
	})
	return err
}
