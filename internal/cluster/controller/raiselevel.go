package controller

import (
	"context"
	secret "crypto/rand"
	"math/rand/v2"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
)

// logLevelAfter is how long the same node must delay a feature level before that is logged: the
// nodes of a new cluster start one after the other.
const logLevelAfter = 10 * time.Second

// coordinateAfter is how long consumer groups wait for a member that is down, in a cluster below
// fsm.CoordinatorLevel. It is longer than a restart takes.
const coordinateAfter = 10 * time.Second

// levelRaise remembers why the feature level is not raised. It belongs to reconcileLoop's
// goroutine.
type levelRaise struct {
	why    string
	since  time.Time
	logged bool

	majoritySince time.Time // since when monitor.MajorityCoordinates holds; zero if it does not
}

// raiseFeatureLevel raises the catalog's feature level to what every member knows. Only the
// catalog's leader calls it.
func (c *Controller) raiseFeatureLevel(ctx context.Context, w *levelRaise) {
	now := c.node.FeatureLevel()
	_, nodes := c.node.CatalogNodes()
	announced := c.view.Announcements()
	level, why := monitor.CommonFeatureLevel(c.node, nodes, announced)
	// Below this level there are no consumer groups, so it does not wait for ever.
	early := max(now, level) < fsm.CoordinatorLevel && w.lasted(monitor.MajorityCoordinates(c.node, announced))
	if early {
		level = fsm.CoordinatorLevel
	}
	if level <= now {
		if now < fsm.FeatureLevel {
			w.logWaiting(c, why)
		}
		return
	}
	order := fsm.RaiseFeatureLevel{Level: level, Seed: fsm.TopicSeed(rand.Uint64()>>1 | 1)}
	if level >= fsm.MajorityLevel {
		order.HashKey = secret.Text()
	}
	if err := c.submit(ctx, fsm.KindRaiseFeatureLevel, order); err != nil {
		c.log.Debug("cannot raise the feature level yet", "level", level, "error", err)
		return
	}
	if early {
		c.log.Warn("raised the feature level without a member, so that consumer groups work", "level", level, "reason", why,
			"next", "start that node with this build; a build that does not know the level stops")
		return
	}
	c.log.Info("every member knows a new feature level; an older build can no longer join", "level", level)
}

// logWaiting logs once why the level stays, if that lasts.
func (w *levelRaise) logWaiting(c *Controller, why string) {
	if w.why != why {
		w.why, w.since, w.logged = why, time.Now(), false
	}
	if !w.logged && time.Since(w.since) >= logLevelAfter {
		w.logged = true
		c.log.Info("what is new in this build waits until every member knows it", "reason", why)
	}
}

// lasted notes whether the majority is there, and says whether it has been for coordinateAfter.
func (w *levelRaise) lasted(holds bool) bool {
	if !holds {
		w.majoritySince = time.Time{}
	} else if w.majoritySince.IsZero() {
		w.majoritySince = time.Now()
	}
	return holds && time.Since(w.majoritySince) >= coordinateAfter
}
