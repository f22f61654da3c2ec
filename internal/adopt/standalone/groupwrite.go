package standalone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/sys/stall"
	"lockstep/internal/sys/watch"
)

// write brings the broker's group up to date. A node that stops finishes a group that it has begun, which may be deleted by then.
func (g *group) write(ctx context.Context, b *broker.Admin, r *replicas) {
	c := g.copy
	err := context.Cause(ctx)
	if err == nil {
		ctx, cancel := watch.WithGrace(ctx, time.Second)
		defer cancel()
		err = g.writeWithoutMembers(ctx, b, r)
		c.timedOut = errors.Is(err, context.DeadlineExceeded)
	}

	switch {
	case err != nil:
		if c.err == nil {
			c.failingSince = time.Now()
		}
		c.err = err
		c.failedAt = time.Now()
		c.checked = time.Time{}
	case g.checks: // only a check ends a failure
		c.err = nil
		c.checked = time.Now()
		c.topicChanged = false
	}
}

func (g *group) writeWithoutMembers(ctx context.Context, b *broker.Admin, r *replicas) error {
	err := g.commitAndCheck(ctx, b, r)
	if !errors.Is(err, broker.ErrGroupOccupied) {
		return err
	}

	removing, cancel := context.WithTimeout(ctx, requestsWithin)
	defer cancel()
	if err := b.RemoveMembers(removing, g.name); err != nil {
		return err
	}
	return g.commitAndCheck(ctx, b, r)
}

// commitAndCheck commits first, so that no failure of another request keeps the current offsets from the broker.
func (g *group) commitAndCheck(ctx context.Context, b *broker.Admin, r *replicas) (err error) {
	if g.commits {
		err = g.commit(ctx, b)
	}
	// A group of another kind refuses the commit until it is deleted. Otherwise old offsets are better than none.
	otherKind := g.isShare != (g.copy.protocol == broker.ShareProtocol)
	if !g.checks || err != nil && !otherKind || errors.Is(err, context.DeadlineExceeded) {
		return err
	}

	d, unread := g.readBack(ctx, b, r, nil)
	if unread != nil {
		return cmp.Or(err, unread)
	}
	g.copy.hasOthers = d.hasOthers
	deletesGroup := !d.hasOthers && g.mustBeDeleted(len(d.outdated) > 0)
	if !deletesGroup && len(d.outdated)+d.lacking == 0 {
		return err
	}
	return g.correct(ctx, b, r, d, deletesGroup)
}

// correct removes a difference, and reads the result back.
func (g *group) correct(ctx context.Context, b *broker.Admin, r *replicas, d difference, deletesGroup bool) error {
	failed := g.deleteOutdated(ctx, b, d.outdated, deletesGroup)
	if errors.Is(failed, broker.ErrUnsupported) { // the current offsets matter more
		d.outdated = nil
		failed = nil
	}
	// A deletion that has failed may have taken some offsets.
	if err := cmp.Or(g.commit(ctx, b), failed); err != nil {
		return err
	}

	partitions := slices.Concat(g.offsets, d.outdated)
	if len(partitions) == 0 {
		return nil
	}
	after, err := g.readBack(ctx, b, r, partitions)
	if wrong := after.lacking + min(len(after.outdated), len(d.outdated)); wrong > 0 {
		return fmt.Errorf("the broker has accepted the offsets of group %.100q, but returns others for %d partitions", g.name, wrong)
	}
	return err
}

func (g *group) commit(ctx context.Context, b *broker.Admin) error {
	ctx, cancel := stall.WithTimeout(ctx, requestsWithin)
	defer cancel()

	c := g.copy
	c.written = time.Time{}
	if len(g.offsets) > 0 {
		commit := b.CommitOffsets
		if g.isShare {
			commit = b.AlterShareOffsets
		}
		missing, err := commit(ctx, g.name, g.offsets)
		if err != nil {
			return err
		}
		g.changed = true
		if g.isShare {
			c.protocol = broker.ShareProtocol
		}
		if missing > 0 { // a rebuild has just deleted the topic
			return broker.ErrNoTopic
		}
	}
	c.written = time.Now()
	c.digests = g.digests
	return nil
}

// readBack compares the broker's offsets with the cluster's. With partitions, it asks for those alone, as a consumer does.
func (g *group) readBack(ctx context.Context, b *broker.Admin, r *replicas, partitions []broker.TopicOffset) (d difference, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestsWithin)
	defer cancel()

	var has map[string][]broker.GroupOffset
	if partitions == nil {
		has, err = b.GroupOffsets(ctx, g.name, g.copy.protocol)
	} else {
		has, err = b.GroupOffsetsIn(ctx, g.name, g.copy.protocol, partitions)
	}
	if err != nil {
		return d, err
	}
	return g.compare(has, r), nil
}

func (g *group) deleteOutdated(ctx context.Context, b *broker.Admin, outdated []broker.TopicOffset, deletesGroup bool) error {
	ctx, cancel := stall.WithTimeout(ctx, requestsWithin)
	defer cancel()

	switch {
	case deletesGroup:
		if err := b.DeleteGroup(ctx, g.name); err != nil {
			return err
		}
		g.copy.protocol = ""
	case len(outdated) == 0:
		return nil
	case g.copy.protocol == broker.ShareProtocol: // no request deletes the offset of one partition
		return broker.ErrUnsupported
	default:
		if err := b.DeleteOffsets(ctx, g.name, outdated); err != nil {
			return err
		}
	}
	g.changed = true
	return nil
}

// mustBeDeleted reports whether nothing is left of the broker's group, or the broker would treat it as another kind of group. The
// package's comment says why a group with former members is deleted, and a streams group is not.
func (g *group) mustBeDeleted(hasOutdated bool) bool {
	switch protocol := g.copy.protocol; {
	case protocol == broker.StreamsProtocol && !g.isShare:
		return false
	case len(g.offsets) == 0:
		return hasOutdated
	case protocol == broker.ShareProtocol:
		return hasOutdated || !g.isShare
	default:
		return g.isShare || protocol != ""
	}
}
