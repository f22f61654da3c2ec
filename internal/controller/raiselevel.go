package controller

import (
	"context"
	"math/rand/v2"
	"time"

	"lockstep/fsm"
	"lockstep/internal/view"
)

// logLevelAfter is how long the same node must delay a feature level before that is logged: the
// nodes of a new cluster start one after the other.
const logLevelAfter = 10 * time.Second

// levelRaise remembers why the feature level is not raised. It belongs to reconcileLoop's
// goroutine.
type levelRaise struct {
	why    string
	since  time.Time
	logged bool
}

// raiseFeatureLevel raises the catalog's feature level to what every member knows. Only the
// catalog's leader calls it.
func (c *Controller) raiseFeatureLevel(ctx context.Context, w *levelRaise) {
	now := view.FeatureLevel(c.node)
	_, nodes := view.CatalogNodes(c.node)
	announced := c.view.Announcements()
	level, why := view.CommonFeatureLevel(c.node, nodes, announced)
	if level <= now {
		if now < fsm.FeatureLevel {
			w.logWaiting(c, why)
		}
		return
	}
	order := fsm.RaiseFeatureLevel{Level: level, Seed: fsm.TopicSeed(rand.Uint64()>>1 | 1)}
	if err := c.submit(ctx, fsm.KindRaiseFeatureLevel, order); err != nil {
		c.log.Debug("cannot raise the feature level yet", "level", level, "error", err)
		return
	}
	c.log.Info("every member knows a new feature level; an older build can no longer join", "level", level)
}

// logWaiting logs once why the level stays, if that lasts.
func (w *levelRaise) logWaiting(c *Controller, why string) {
	if w.why != why {
		*w = levelRaise{why: why, since: time.Now()}
	}
	if !w.logged && time.Since(w.since) >= logLevelAfter {
		w.logged = true
		c.log.Info("what is new in this build waits until every member knows it", "reason", why)
	}
}
