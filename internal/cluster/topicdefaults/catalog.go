package topicdefaults

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	// recordEvery is how often a node checks whether it has become the catalog's leader.
	recordEvery = time.Second
	// catalogTimeout bounds one request to the catalog's leader, and one proposal.
	catalogTimeout = 5 * time.Second
)

// Catalog is the replicated store of the cluster-wide topic defaults. It is safe for concurrent use.
type Catalog interface {
	// Read returns the local copy, and a channel that is closed when it may have changed.
	Read() (d fsm.Defaults, changed <-chan struct{})
	// Current blocks until Read reflects all earlier commits.
	Current(ctx context.Context) error
	Leads() bool
	// KeepsBans reports whether every member's build can read fsm.Defaults.Bans.
	KeepsBans() bool
	// Replace commits new defaults, or fails with ErrStale.
	Replace(ctx context.Context, d fsm.Defaults) error
}

// SetCatalog sets Config.Catalog, if the catalog is created after New. Call it before Open.
func (d *Defaults) SetCatalog(c Catalog) { d.cfg.Catalog = c }

// readCatalog reads the local copy of the catalog's defaults, and publishes a new state if they changed.
func (d *Defaults) readCatalog() (kept fsm.Defaults, changed <-chan struct{}) {
	if d.cfg.Catalog == nil {
		return kept, nil
	}
	kept, changed = d.cfg.Catalog.Read()
	d.mu.Lock()
	isNewer := kept.Revision > d.kept.Revision
	if isNewer {
		d.kept = kept
	}
	d.mu.Unlock()
	if isNewer {
		d.publish()
		watch.Signal(d.again)
	}
	return kept, changed
}

// readCurrent is like readCatalog, but first catches up with the catalog's leader.
func (d *Defaults) readCurrent(ctx context.Context) (kept fsm.Defaults, err error) {
	if d.cfg.Catalog == nil {
		return kept, nil
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	if err := d.cfg.Catalog.Current(ctx); err != nil {
		return kept, fmt.Errorf("read the cluster's defaults: %w", err)
	}
	kept, _ = d.readCatalog()
	return kept, nil
}

// catalogLoop follows the catalog. On its leader it also records what the brokers report.
func (d *Defaults) catalogLoop(ctx context.Context) {
	for { // catch up first: defaults restored from disk may be stale, with a shorter retention
		if _, err := d.readCurrent(ctx); err == nil {
			break
		}
		if !watch.Pause(ctx, askFirst) {
			return
		}
	}
	d.mu.Lock()
	d.caughtUp = true
	d.mu.Unlock()
	d.publish()
	for {
		kept, changed := d.readCatalog()
		d.addOwnBans(ctx, kept)
		if d.cfg.Catalog.Leads() && d.State().Complete {
			d.record(ctx)
		}
		select {
		case <-changed:
		case <-d.reported:
		case <-time.After(recordEvery):
		case <-ctx.Done():
			return
		}
	}
}

// record proposes the defaults that follow from what the brokers report, if they have changed.
func (d *Defaults) record(ctx context.Context) {
	members := d.cfg.Nodes()
	brokers := d.brokers()
	d.mu.Lock()
	k := d.knowledge(members, brokers)
	d.mu.Unlock()
	next := k.next()
	if next.TakenOver == k.kept.TakenOver && next.Bans == k.kept.Bans && maps.Equal(next.InForce, k.kept.InForce) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	if err := d.cfg.Catalog.Replace(ctx, next); err != nil {
		d.cfg.Logger.Debug("cannot record the cluster's defaults yet", "error", err)
		return
	}
	for name, was := range k.kept.InForce {
		if now := next.InForce[name]; now != was {
			d.cfg.Logger.Info("changed a topic default to the value that the brokers report", "setting", synonyms.BrokerSettingOf(name), "from", was, "to", now)
		}
	}
	if next.TakenOver != k.kept.TakenOver && len(next.Set) > 0 {
		d.cfg.Logger.Info("imported the brokers' dynamic defaults", "settings", len(next.Set))
	}
}

// restore sets the cluster-wide configs that are missing from has, the local broker's dynamic defaults, and reports whether it
// tried. It never deletes a config, because that could shorten the retention.
func (d *Defaults) restore(ctx context.Context, has map[string]string) (tried bool) {
	if kept, _ := d.readCatalog(); len(missingEdits(d.supportedByBroker(kept.Set), has)) == 0 {
		d.refused.Set("")
		return false
	}
	d.altering.Lock()
	defer d.altering.Unlock()
	kept, err := d.readCurrent(ctx) // a stale copy could undo a newer change on the broker
	if err != nil {
		return true
	}
	var refused []string
	for _, edit := range missingEdits(d.supportedByBroker(kept.Set), has) { // one by one, so that a rejected config does not block the rest
		switch err := d.cfg.Alter(ctx, broker.SettingsChange{Settings: []broker.SettingEdit{edit}}); {
		case err == nil:
			d.cfg.Logger.Info("set a cluster-wide default on the broker", "setting", edit.Name)
		case responded(err):
			refused = append(refused, fmt.Sprintf("%s (%v)", edit.Name, err))
		default:
			return true
		}
	}
	d.refused.Set(strings.Join(refused, ", "))
	return true
}

// supportedByBroker omits the dead-letter settings if the local broker is too old to know them. Such a broker accepts them but never
// reports them, so the node would keep setting them.
func (d *Defaults) supportedByBroker(set map[string]string) map[string]string {
	set = maps.Clone(set)
	for _, name := range []string{groupconfig.DeadLetterPrefix, groupconfig.DeadLetterAutoCreate} {
		if _, known := d.State().Own[name]; !known {
			delete(set, name)
		}
	}
	return set
}

// Findings returns the messages for lockstep status. Any goroutine.
func (d *Defaults) Findings() (warnings []finding.Finding) {
	if refused := d.refused.Get(); refused != "" {
		warnings = append(warnings, finding.New(finding.TopicDefaults, "its broker refuses defaults of the cluster: %s", refused).
			WithNext("change them with kafka-configs.sh --entity-type brokers --entity-default"))
	}
	if s := d.State(); s.Complete && len(s.Deferred) > 0 {
		warnings = append(warnings, finding.New(finding.TopicDefaults, "topics keep their earlier %s, because no majority of the brokers has reported another value", strings.Join(s.Deferred, ", ")).
			WithNext("start the other brokers, or set it with kafka-configs.sh --entity-type brokers --entity-default"))
	}
	return warnings
}
