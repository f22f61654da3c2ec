package topicdefaults

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"lockstep/internal/broker"
)

// Alter changes the settings of all nodes' brokers. First it asks every broker to check the
// change. If one cannot be asked or refuses, no broker is changed. A refusal is a
// broker.CodeError. Any goroutine.
func (d *Defaults) Alter(ctx context.Context, c broker.SettingsChange) error {
	check := c
	check.ValidateOnly = true
	if errs := d.alterAll(ctx, check); len(errs) > 0 {
		return fmt.Errorf("nothing was changed: %w", lowestNodeError(errs))
	}
	if c.ValidateOnly {
		return nil
	}
	if errs := d.alterAll(ctx, c); len(errs) > 0 {
		var nodes []string
		for _, id := range slices.Sorted(maps.Keys(errs)) {
			nodes = append(nodes, fmt.Sprint(id))
		}
		return fmt.Errorf("the brokers of nodes %s may not have the change, the others do; repeat the change: %w", strings.Join(nodes, ", "), lowestNodeError(errs))
	}
	return nil
}

func lowestNodeError(errs map[int32]error) error {
	return errs[slices.Min(slices.Collect(maps.Keys(errs)))]
}

// alterAll makes the change at every node, and returns the errors by node.
func (d *Defaults) alterAll(ctx context.Context, c broker.SettingsChange) map[int32]error {
	var mu sync.Mutex
	var wg sync.WaitGroup
	errs := make(map[int32]error)
	for _, id := range d.brokers() {
		wg.Go(func() {
			err := d.alterAt(ctx, id, c)
			if err == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			errs[id] = fmt.Errorf("node %d: %w", id, err)
		})
	}
	wg.Wait()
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
	answer, err := d.cfg.Call(ctx, node, raw)
	if err != nil {
		return err
	}
	m, err := d.read(node, answer)
	if err == nil && m.Refused != nil {
		return m.Refused
	}
	return err
}

// alterHere changes the local broker.
func (d *Defaults) alterHere(ctx context.Context, c broker.SettingsChange) error {
	err := d.cfg.Alter(ctx, c)
	if !c.ValidateOnly {
		d.Refresh()
	}
	return err
}
