package controller

import (
	"context"
	secret "crypto/rand"
	"math/rand/v2"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

// logLevelAfter is how long one node must block a feature level upgrade before the leader logs the reason. The delay avoids a
// message while the nodes of a new cluster start one by one.
const logLevelAfter = 10 * time.Second

// serveAfter is how long a member that is down may keep the cluster below fsm.MinServingLevel, and thus out of service. It is longer
// than a restart takes.
const serveAfter = 10 * time.Second

// levelRaise tracks why the feature level cannot be raised. It belongs to reconcileLoop's goroutine.
type levelRaise struct {
	why    string
	since  time.Time
	logged bool

	majoritySince time.Time // since when announce.MajorityCanServe holds; zero if it does not
}

// raiseFeatureLevel raises the feature level to the highest that every member supports, if this node leads the catalog.
//
// Any node raises it to fsm.MinServingLevel without a member. A leader of the previous release would wait for that member, while
// this node leads Raft groups and serves none of their partitions.
func (c *Controller) raiseFeatureLevel(ctx context.Context, w *levelRaise, leads bool) {
	now := c.node.FeatureLevel()
	_, nodes := c.node.CatalogNodes()
	announced := c.view.Announcements()
	level, why := announce.CommonFeatureLevel(c.node, nodes, announced)
	early := max(now, level) < fsm.MinServingLevel && w.majorityIsStable(announce.MajorityCanServe(c.node, announced))
	if early {
		level = c.levelWithoutMember(announced)
	}
	if published, _ := c.view.Published(); !leads && (!early || !published.AwaitsLevel) {
		return
	}
	if level <= now || level < fsm.MinServingLevel {
		if now < fsm.FeatureLevel {
			w.logWaiting(c, why)
		}
		return
	}
	order := fsm.RaiseFeatureLevel{Level: level, Seed: fsm.TopicSeed(rand.Uint64()>>1 | 1), HashKey: secret.Text()}
	if err := c.submit(ctx, fsm.KindRaiseFeatureLevel, order); err != nil {
		c.log.Debug("cannot raise the feature level yet", "level", level, "error", err)
		return
	}
	if early {
		c.log.Warn("raised the feature level without a member, so that clients are served", "level", level, "reason", why,
			"next", "start that node with this release, or replace it")
		return
	}
	c.log.Info("raised the feature level, which every member supports; an older build can no longer join", "level", level)
}

// levelWithoutMember returns the level to which a cluster that cannot serve yet is raised while a member is down.
//
// A new cluster treats that member like one that has never started. Below fsm.ClockProducersLevel it would give out the producer
// ids of an earlier cluster on the same brokers.
func (c *Controller) levelWithoutMember(announced map[int32]*announce.Announcement) int {
	var isNew bool
	c.node.Catalog().Read(func(g *fsm.Group) { isNew = g.Catalog.FeatureLevel == 0 && g.Catalog.NewestTopic() == 0 })
	if isNew {
		return announce.RunningFeatureLevel(announced)
	}
	return fsm.MinServingLevel
}

// logWaiting logs what blocks the upgrade, once, after logLevelAfter.
func (r *levelRaise) logWaiting(c *Controller, why string) {
	if r.why != why {
		r.why = why
		r.since = time.Now()
		r.logged = false
	}
	if !r.logged && time.Since(r.since) >= logLevelAfter {
		r.logged = true
		c.log.Info("the new features of this build stay disabled until every member supports them", "reason", why)
	}
}

// majorityIsStable records whether a majority can serve, and reports whether that has held for serveAfter.
func (r *levelRaise) majorityIsStable(holds bool) bool {
	if !holds {
		r.majoritySince = time.Time{}
	} else if r.majoritySince.IsZero() {
		r.majoritySince = time.Now()
	}
	return holds && time.Since(r.majoritySince) >= serveAfter
}
