package protections

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// fileName is the record of the running broker, in data_dir.
const fileName = "broker-protections.json"

// Broker is the part of broker.Admin that a Watch reads.
type Broker interface {
	OwnSettings(ctx context.Context) (values map[string]string, hidden []string, err error)
}

// Watch compares the running broker with its node. Any goroutine may call its methods.
type Watch struct {
	node   configs.Config
	broker Broker
	log    hclog.Logger

	state watch.Value[State]

	mu     sync.Mutex // orders the checks, and guards stored
	stored Record     // what the file has
}

// State is the result of the last check. It stays while the broker is down.
type State struct {
	Verdict
	// RefusesSince is zero unless a protection was added that the node does not enforce.
	RefusesSince time.Time
	// DisablesDeletion says that the broker's file has delete.topic.enable=false, which Lockstep's lines override.
	DisablesDeletion bool
}

// NewWatch reads the record in the node's data_dir.
func NewWatch(node configs.Config, b Broker, log hclog.Logger) *Watch {
	w := &Watch{node: node, broker: b, log: log}
	var err error
	if w.stored, err = ReadRecord(w.path()); err != nil {
		log.Warn("every protection of the broker counts as newly added", "error", err)
	}
	w.state.Set(State{Verdict: Verdict{Next: w.stored}})
	return w
}

func (w *Watch) path() string { return filepath.Join(w.node.DataDir, fileName) }

// State returns the result of the last check.
func (w *Watch) State() State { return w.state.Get() }

// Refuses reports whether clients must be disconnected. The channel is closed when that may have changed.
func (w *Watch) Refuses() (bool, <-chan struct{}) {
	s, changed := w.state.Changed()
	return len(s.Added) > 0, changed
}

// Check reads the broker's settings. It does not fail for a broker that never tells them.
func (w *Watch) Check(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	settings, hidden, err := w.broker.OwnSettings(ctx)
	if broker.IsPermanent(err) {
		return nil
	}
	if err != nil {
		return err
	}

	old := w.state.Get()
	next := State{Verdict: w.judge(settings), DisablesDeletion: slices.Contains(hidden, synonyms.DeletionDisabled)}
	if len(next.Added) > 0 {
		next.RefusesSince = old.RefusesSince
	}
	if len(next.Added) > 0 && len(old.Added) == 0 {
		next.RefusesSince = time.Now()
		w.log.Error("this node serves no client: it does not enforce a protection that was added to its broker", "protections", next.Added.String(),
			"next", finding.Describe(finding.ProtectionAdded).Next)
	}
	if len(next.Added) == 0 && len(old.Added) > 0 {
		w.log.Info("this node serves clients again")
	}
	w.state.Set(next)
	w.store(next.Next)
	return nil
}

// judge keeps what the broker no longer has in the record, because the rollback of an exchange brings the earlier broker back.
func (w *Watch) judge(settings map[string]string) Verdict {
	known := w.state.Get().Next
	v := known.Judge(brokersettings.Broker{Settings: settings, InEffect: settings}, w.node)

	all := Record{}
	maps.Copy(all, known)
	maps.Copy(all, v.Next)
	v.Next = all
	return v
}

// store leaves a failure to the next check, because a full disk must not stop the node.
func (w *Watch) store(r Record) {
	if w.stored.Equal(r) {
		return
	}
	if err := r.Write(w.path()); err != nil {
		w.log.Warn("cannot store the broker's protections", "error", err)
		return
	}
	w.stored = r
}

// Unenforced returns those of some dynamic configs that the node would not enforce. The broker need not have them yet.
func (w *Watch) Unenforced(settings map[string]string) brokersettings.Losses {
	return brokersettings.Compare(brokersettings.Broker{Settings: settings, InEffect: settings}, w.node)
}

// Findings reports the protections that the broker had all along. An added one makes the broker unusable, which status reports itself.
func (w *Watch) Findings() []finding.Finding {
	earlier := w.state.Get().Earlier
	if len(earlier) == 0 {
		return nil
	}
	return []finding.Finding{finding.New(finding.ProtectionIgnored, "it does not enforce a protection of its broker: %s", earlier)}
}
