package exchange

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/sys/durable"
)

const (
	// noteFile is in data_dir, because the machine may restart between the two steps.
	noteFile = "exchange.json"
	// notedTopics is how many topic ids a note keeps. One that still exists identifies the old broker.
	notedTopics = 8
	// callOffAgain is the pause after a failure to remove the note.
	callOffAgain = time.Second
)

// note identifies the old broker. Its cluster id is not enough, because container images have a fixed one.
type note struct {
	ClusterID string         `json:"cluster_id"`
	Kind      string         `json:"kind"`
	Topics    []topics.Bound `json:"topics"` // none if the broker has no topic ids
}

func (e *Exchange) describe(ctx context.Context) (*note, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	id, err := e.cfg.Broker.ClusterID(ctx)
	return &note{ClusterID: id, Kind: e.cfg.Health().Kind, Topics: e.cfg.Bound(notedTopics)}, err
}

// compare refuses unless the broker is known to differ from the old one.
func (e *Exchange) compare(ctx context.Context, a *Result, old *note) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	now, err := e.describe(ctx)
	if err != nil {
		return err
	}
	same := false
	other := now.ClusterID != old.ClusterID || now.Kind != old.Kind
	var missing error
	for _, t := range old.Topics {
		switch info, err := e.cfg.Broker.Topic(ctx, t.Name); {
		case errors.Is(err, broker.ErrNoTopic):
			missing = fmt.Errorf("the broker has the old one's cluster id, and does not have topic %s yet", t.Name)
		case err != nil:
			return err
		case hex.EncodeToString(info.UUID[:]) == t.UUID:
			same = true
		default:
			other = true
		}
	}
	switch {
	case same:
		a.refuse("the old broker still runs, with its data: stop it, and start an empty one at the same address")
	case other:
	case missing != nil:
		return missing
	default:
		a.refuse("the broker has the old one's cluster id and release, and no topic id tells them apart: " +
			"if it is a new one, wait with lockstep status --wait, and run lockstep undrain")
	}
	return nil
}

// Run deletes the note when the node is undrained, so that a later drain is not mistaken for an exchange. It runs until ctx ends.
func (e *Exchange) Run(ctx context.Context) {
	for {
		drained, changed := e.cfg.Drained()
		var again <-chan time.Time
		if !drained {
			if err := e.callOff(ctx); err != nil {
				e.cfg.Logger.Debug("cannot end an exchange that was cancelled", "error", err)
				again = time.After(callOffAgain)
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func (e *Exchange) callOff(ctx context.Context) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if old, err := readNote(e.cfg.DataDir); old == nil && err == nil && !e.Running() {
		return nil
	}
	// Confirm with the leader: the local metadata is stale after a restart.
	if s, err := e.cfg.Cluster.ExchangeReadiness(ctx); err != nil || s.Drained {
		return err
	}
	e.cfg.Logger.Info("the exchange is cancelled, because the node is not drained")
	return e.removeNote()
}

// readNote returns nil if there is none.
func readNote(dir string) (*note, error) {
	file := filepath.Join(dir, noteFile)
	n, found, err := durable.ReadJSON[note](file)
	if !found {
		return nil, err
	}
	if err != nil || n.Kind == "" {
		return nil, fmt.Errorf("%s is damaged: delete it; if the new broker runs already, wait with lockstep status --wait, and run lockstep undrain", file)
	}
	return &n, nil
}

func (e *Exchange) writeNote(n *note) error {
	if err := durable.WriteJSON(filepath.Join(e.cfg.DataDir, noteFile), n); err != nil {
		return err
	}

	e.running.Store(true)
	e.cfg.Changed()
	return nil
}

// removeNote need not be durable: a note of a node that is not drained is removed again.
func (e *Exchange) removeNote() error {
	if err := os.Remove(filepath.Join(e.cfg.DataDir, noteFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	e.running.Store(false)
	e.cfg.Changed()
	return nil
}
