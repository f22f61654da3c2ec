package topicdefaults

import (
	"context"
	"errors"
	"slices"

	"lockstep/internal/broker"
)

// A witness joins the exchange of topic defaults without settings of its own. It gives a starting node the defaults of a broker
// that is down. It also forms a majority with one broker, which would otherwise wait for the other broker forever.

// NewWitness is New for a witness. It needs only Self, Nodes, Call and Logger.
func NewWitness(cfg Config) *Defaults {
	cfg.Ask = func(context.Context) (map[string]string, error) { return map[string]string{}, nil }
	cfg.Alter = func(context.Context, broker.SettingsChange) error {
		return errors.New("it is a witness, and has no broker")
	}
	cfg.RefusedCodecs = func() []string { return nil }
	cfg.Up = func() (bool, <-chan struct{}) { return true, nil }
	cfg.Witness = func() int32 { return cfg.Self }
	return New(cfg)
}

// brokers returns the members that have a broker.
func (d *Defaults) brokers() []int32 {
	ids := d.cfg.Nodes()
	if d.cfg.Witness == nil {
		return ids
	}
	witness := d.cfg.Witness()
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return id == witness })
}
