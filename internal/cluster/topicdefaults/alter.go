package topicdefaults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/transport/peercall"
)

// Alter changes the dynamic config of all brokers in three steps: every broker validates the change, it is committed to the
// catalog, and the brokers apply it. If a broker is unreachable or rejects the validation, nothing is changed. A rejection is
// a broker.CodeError. Any goroutine.
func (d *Defaults) Alter(ctx context.Context, c broker.SettingsChange) error {
	check := c
	check.ValidateOnly = true
	if errs := d.alterAll(ctx, check); len(errs) > 0 {
		return fmt.Errorf("nothing was changed: %w", lowestNodeError(errs))
	}
	if c.ValidateOnly {
		return nil
	}
	if err := d.commit(ctx, c); err != nil {
		return fmt.Errorf("the change may not have been made; repeat it: %w", err)
	}
	if errs := d.alterAll(ctx, c); len(errs) > 0 {
		var nodes []string
		for _, id := range slices.Sorted(maps.Keys(errs)) {
			nodes = append(nodes, fmt.Sprint(id))
		}
		return fmt.Errorf("the brokers of nodes %s may not have the change, although the others have it; repeat the change: %w", strings.Join(nodes, ", "), lowestNodeError(errs))
	}
	return nil
}

// ErrStale says that the catalog's defaults have changed since they were read.
var ErrStale = errors.New("the cluster's defaults were changed meanwhile")

// commit makes a change in the catalog.
func (d *Defaults) commit(ctx context.Context, c broker.SettingsChange) error {
	for {
		_, changed := d.readCatalog()
		kept, err := d.readCurrent(ctx)
		if err != nil || d.cfg.Catalog == nil {
			return err
		}
		if kept.TakenOver { // otherwise wait for the import, which is imminent: all brokers just responded
			if err := d.cfg.Catalog.Replace(ctx, edited(kept, c)); !errors.Is(err, ErrStale) {
				return err
			}
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("the cluster has not read every broker's dynamic defaults yet: %w", context.Cause(ctx))
		}
	}
}

// edited returns the defaults after a change. A new value takes effect at once. A deleted value stays in effect until the
// brokers have reported the values from their config files.
func edited(d fsm.Defaults, c broker.SettingsChange) fsm.Defaults {
	set := make(map[string]string)
	inForce := make(map[string]string)
	if !c.Replace {
		maps.Copy(set, d.Set)
	}
	maps.Copy(inForce, d.InForce)
	for _, e := range c.Settings {
		if e.Op == kmsg.IncrementalAlterConfigOpDelete || e.Value == nil || !replicable(e.Name) {
			delete(set, e.Name)
			continue
		}
		set[e.Name] = editedValue(set, e)
		if name, _ := synonyms.TopicSettingOf(e.Name); slices.Contains(safetyCritical, name) {
			inForce[name] = strings.TrimSpace(set[e.Name])
		}
	}
	d.Set = set
	d.InForce = inForce
	return d
}

// editedValue returns a setting after an operation. As in Kafka, a list that is not set starts from
// the built-in default, not from the broker's file.
func editedValue(set map[string]string, e broker.SettingEdit) string {
	if e.Op == kmsg.IncrementalAlterConfigOpSet {
		return *e.Value
	}
	old, ok := set[e.Name]
	if !ok && e.Name == "log.cleanup.policy" {
		old = "delete"
	}
	list := splitList(old)
	for _, item := range splitList(*e.Value) {
		if e.Op == kmsg.IncrementalAlterConfigOpSubtract {
			list = slices.DeleteFunc(list, func(s string) bool { return s == item })
		} else if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return strings.Join(list, ",")
}

// missingEdits returns the edits that make has include everything in want.
func missingEdits(want, has map[string]string) (edits []broker.SettingEdit) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if value, ok := has[name]; !ok || value != want[name] {
			edits = append(edits, broker.SettingEdit{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(want[name])})
		}
	}
	return edits
}

func lowestNodeError(errs map[int32]error) error {
	id := slices.Min(slices.Collect(maps.Keys(errs)))
	return fmt.Errorf("node %d: %w", id, errs[id])
}

// alterAll makes the change at every node, and returns the errors by node.
func (d *Defaults) alterAll(ctx context.Context, c broker.SettingsChange) map[int32]error {
	_, errs := peercall.AskAll(d.brokers(), func(id int32) (peercall.None, error) { return peercall.None{}, d.alterAt(ctx, id, c) })
	return errs
}

func (d *Defaults) alterAt(ctx context.Context, node int32, c broker.SettingsChange) error {
	if node == d.cfg.Self {
		return d.alterHere(ctx, c)
	}
	raw, err := json.Marshal(message{Alter: &c})
	if err != nil {
		return fmt.Errorf("encode a change of brokers' settings: %w", err)
	}
	m, err := d.exchange(ctx, node, raw)
	if err == nil && m.Refused != nil {
		return m.Refused
	}
	return err
}

// alterHere applies a change to the local broker, after catching up with the catalog so that this node uses it too.
func (d *Defaults) alterHere(ctx context.Context, c broker.SettingsChange) error {
	if c.ValidateOnly {
		return d.cfg.Alter(ctx, c)
	}
	d.altering.Lock()
	defer d.altering.Unlock()
	if _, err := d.readCurrent(ctx); err != nil {
		return err
	}
	defer d.Refresh()
	return d.cfg.Alter(ctx, c)
}
