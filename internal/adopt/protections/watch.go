package protections

import (
	"bytes"
	"context"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/smallfile"
	"lockstep/internal/sys/watch"
)

// fileName is the record of the running broker, in data_dir.
const fileName = "broker-protections.json"

// refusalEvery is how often the node looks for the guard's refusal.
const refusalEvery = 500 * time.Millisecond

// Broker is the part of broker.Admin that a Watch reads.
type Broker interface {
	OwnSettings(ctx context.Context) (values map[string]string, hidden []string, err error)
}

// Watch compares the running broker with its node, and follows the guard's Refusal. Any goroutine may call its methods.
type Watch struct {
	node       configs.Config
	configFile string
	config     []byte // what configFile had when the node started
	broker     Broker
	log        hclog.Logger

	state watch.Value[State]

	checking sync.Mutex // orders the checks, which wait for the broker, and guards stored
	stored   checked    // what the file has

	mu      sync.Mutex // guards the fields below, from which state follows
	running State      // the result of the last check
	refusal Refusal
}

// checked is what a restarted node must know before its broker responds.
type checked struct {
	Accepted Record                `json:"accepted"`
	Added    brokersettings.Losses `json:"added,omitempty"`
}

// State is the result of the last check, with what the guard has refused since. It stays while the broker is down.
type State struct {
	Verdict
	// RefusesSince is zero unless a protection was added that the node does not enforce.
	RefusesSince time.Time
	// DisablesDeletion says that the broker's file has delete.topic.enable=false, which Lockstep's lines override.
	DisablesDeletion bool
}

// NewWatch reads the record in the node's data_dir, and the guard's refusal. configFile is empty if the node has none.
func NewWatch(node configs.Config, configFile string, b Broker, log hclog.Logger) *Watch {
	w := &Watch{node: node, configFile: configFile, broker: b, log: log}
	w.config, _ = smallfile.Read(configFile) // without a file there is no guard

	var found bool
	var err error
	if w.stored, found, err = durable.ReadJSON[checked](w.path()); err != nil || found && w.stored.Accepted == nil {
		log.Warn("every protection of the broker counts as newly added, because their record cannot be read", "file", w.path(), "error", err)
		w.stored = checked{Accepted: Record{}}
	}
	w.running.Next = w.stored.Accepted
	w.running.Added = maps.Clone(w.stored.Added)
	maps.DeleteFunc(w.running.Added, func(name, _ string) bool { return slices.Contains(node.Broker.GivenUp, name) })
	w.readRefusal()
	return w
}

func (w *Watch) path() string { return filepath.Join(w.node.DataDir, fileName) }

// Run follows the guard's refusal until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	for w.configFile != "" && watch.Pause(ctx, refusalEvery) {
		w.readRefusal()
	}
}

// readRefusal keeps a refusal if the node's file has changed. The guard has then accepted settings with which this process does not run.
func (w *Watch) readRefusal() {
	w.mu.Lock()
	defer w.mu.Unlock()

	if r := ReadRefusal(w.configFile); r.Added != nil || w.refusal.Added == nil || !w.needsRestart() {
		w.refusal = r
	}
	w.publish()
}

func (w *Watch) needsRestart() bool {
	now, _ := smallfile.Read(w.configFile) // a file that cannot be read has changed
	return !bytes.Equal(now, w.config)
}

// publish needs mu.
func (w *Watch) publish() {
	old := w.state.Get()
	next := w.running
	next.Added = brokersettings.Losses{}
	maps.Copy(next.Added, w.running.Added)
	maps.Copy(next.Added, w.refusal.Added)
	next.DisablesDeletion = next.DisablesDeletion || w.refusal.DisablesDeletion

	refuses := len(next.Added) > 0
	refused := len(old.Added) > 0
	switch {
	case refuses && refused:
		next.RefusesSince = old.RefusesSince
	case refuses:
		next.RefusesSince = time.Now()
		w.log.Error("this node serves no client: it does not enforce a protection that was added to its broker", "protections", next.Added.String(),
			"next", finding.Describe(finding.ProtectionAdded).Next)
	case refused:
		w.log.Info("this node serves clients again")
	}
	if !reflect.DeepEqual(old, next) {
		w.state.Set(next)
	}
}

// State returns what the node knows of its broker's protections.
func (w *Watch) State() State { return w.state.Get() }

// Refuses reports whether clients must be disconnected. The channel is closed when that may have changed.
func (w *Watch) Refuses() (bool, <-chan struct{}) {
	s, changed := w.state.Changed()
	return len(s.Added) > 0, changed
}

// Check reads the broker's settings. It does not fail for a broker that never tells them.
func (w *Watch) Check(ctx context.Context) error {
	w.checking.Lock()
	defer w.checking.Unlock()

	settings, hidden, err := w.broker.OwnSettings(ctx)
	if broker.IsPermanent(err) {
		return nil
	}
	if err != nil {
		return err
	}

	v := w.judge(settings)
	w.mu.Lock()
	w.running = State{Verdict: v, DisablesDeletion: slices.Contains(hidden, synonyms.DeletionDisabled)}
	w.publish()
	w.mu.Unlock()
	w.store(checked{v.Next, v.Added})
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
func (w *Watch) store(c checked) {
	if w.stored.Accepted.Equal(c.Accepted) && maps.Equal(w.stored.Added, c.Added) {
		return
	}
	if err := durable.WriteJSON(w.path(), c); err != nil {
		w.log.Warn("cannot store the broker's protections", "error", err)
		return
	}
	w.stored = c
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
