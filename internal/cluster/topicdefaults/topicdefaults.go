// Package topicdefaults computes the default topic configs, so that they are the same on all nodes.
//
// In Kafka the defaults come from the broker's config: for example, log.retention.ms is the default of retention.ms. In Lockstep
// each node has its own broker, so the nodes exchange their brokers' settings and all compute the same result. A witness has no
// broker, and passes on the settings of the others. The brokers' dynamic defaults are imported once, unless that would change a
// topic.
//
// One broker's settings, or the loss of a broker, must never shorten the retention. The replicated metadata therefore stores the
// cluster-wide configs and the effective values that decide what is deleted, and no node uses a value that deletes more. These
// values are lowered only when a majority of the brokers has reported the lower value since the last change.
package topicdefaults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/quorum"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/transport/peercall"
)

const (
	// askEvery is how often the node reads the broker's settings: an operator may change them
	// without Lockstep.
	askEvery = 30 * time.Second
	// askSoon replaces askEvery while the broker does not respond.
	askSoon = time.Second
	// askFirst replaces askEvery until the first response: until then topics accept no
	// records.
	askFirst = 100 * time.Millisecond
	// asksAfterChange is how many times the node reads the settings every askSoon after a
	// change: a broker confirms a change before it takes effect.
	asksAfterChange = 15
	// tellEvery is how often the node sends the settings to the other nodes. It sends a
	// change at once.
	tellEvery = 5 * time.Second
	// tellSoon replaces tellEvery until all nodes have responded.
	tellSoon = 200 * time.Millisecond
	// tellTimeout limits one exchange with a node.
	tellTimeout = 2 * time.Second
	// nodeTimeout is how long a majority waits for the settings of the remaining nodes. A minority waits forever, because its
	// brokers' settings might delete records that all others retain.
	nodeTimeout = 10 * time.Second
)

// Config is what Defaults needs. Its functions may be called from any goroutine.
type Config struct {
	Self int32
	// Ask reads the local broker's topic defaults.
	Ask func(ctx context.Context) (map[string]string, error)
	// AskDynamic reads the local broker's dynamic defaults. It is needed with a Catalog.
	AskDynamic func(ctx context.Context) (map[string]string, error)
	// Catalog is nil on a witness.
	Catalog Catalog
	// RefusedCodecs returns the names of the compression codecs that the local broker refuses.
	RefusedCodecs func() []string
	// DisablesDeletion reports whether this node's settings or its broker's file forbid clients to delete topics. It may be nil.
	DisablesDeletion func() bool
	// HasLogins says that this node's clients log in, by SASL or with a certificate.
	HasLogins bool
	// OffsetsRetention is this node's groups.offsets_retention, or 0 if the node follows the brokers.
	OffsetsRetention time.Duration
	// Alter changes the local broker's settings.
	Alter func(ctx context.Context, c broker.SettingsChange) error
	// Up says whether the broker is up, and returns a channel that is closed when that
	// changes.
	Up func() (bool, <-chan struct{})
	// Nodes returns all members, this node included.
	Nodes func() []int32
	// Witness returns the member without a broker, 0 if there is none. nil: there never is one.
	Witness func() int32
	// Call sends a message to another node's HandleCall.
	Call func(ctx context.Context, node int32, payload []byte) ([]byte, error)

	Logger hclog.Logger
}

// State holds the known settings. It is never modified.
type State struct {
	Nodes  map[int32]map[string]string // settings by node, as far as they are known
	Own    map[string]string           // settings of the local broker; nil until it has responded
	Merged map[string]string           // the defaults of topics, equal on all nodes
	// Deferred names the settings that keep an earlier value until more brokers are known.
	Deferred []string
	// RefusedCodecs are the compression codecs that at least one broker refuses.
	RefusedCodecs kafkawire.Codecs
	// DeletionDisabled says that at least one node or broker forbids clients to delete topics.
	DeletionDisabled bool
	// OffsetsRetention is the longest that a broker keeps committed offsets. It is 0 until every broker has reported it.
	OffsetsRetention time.Duration
	// Complete is set once no node's settings are awaited. Until then Merged is provisional.
	Complete bool
}

// Defaults finds the default settings of topics.
type Defaults struct {
	cfg      Config
	began    time.Time
	refresh  chan struct{} // the local broker's settings may have changed; capacity 1
	again    chan struct{} // the catalog's defaults have changed; capacity 1
	reported chan struct{} // a node has reported a change; capacity 1
	state    watch.Value[*State]
	refused  watch.Value[string] // the cluster-wide configs that the local broker rejects

	altering sync.Mutex // serializes config changes on the local broker
	restores int        // consecutive calls of restore, for backoff; owned by askLoop

	mu       sync.Mutex // guards began and what follows, and orders the changes of state
	nodes    map[int32]map[string]string
	reports  map[int32]*report
	kept     fsm.Defaults // the catalog's defaults
	caughtUp bool         // the local catalog has caught up at least once

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a Defaults that knows nothing until Open.
func New(cfg Config) *Defaults {
	d := &Defaults{cfg: cfg, refresh: make(chan struct{}, 1), again: make(chan struct{}, 1), reported: make(chan struct{}, 1),
		nodes: make(map[int32]map[string]string), reports: make(map[int32]*report)}
	d.state.Set(&State{})
	return d
}

// Open starts to read the broker's settings and to exchange them.
func (d *Defaults) Open() {
	ctx, cancel := context.WithCancel(context.Background())
	d.cancel = cancel
	d.began = time.Now()
	d.wg.Go(func() { d.askLoop(ctx) })
	d.wg.Go(func() { d.tellLoop(ctx) })
	if d.cfg.Catalog != nil {
		d.wg.Go(func() { d.catalogLoop(ctx) })
	}
}

// Close stops the goroutines and waits for them.
func (d *Defaults) Close() {
	if d.cancel != nil {
		d.cancel()
	}
	d.wg.Wait()
}

// State returns the known settings. Any goroutine.
func (d *Defaults) State() *State { return d.state.Get() }

// Changed returns the known settings, and a channel that is closed when they change.
func (d *Defaults) Changed() (*State, <-chan struct{}) { return d.state.Changed() }

// Refresh reads the local broker's settings again soon, because they were changed.
func (d *Defaults) Refresh() { watch.Signal(d.refresh) }

// askLoop reads the broker's settings when it comes up, after changes, and regularly.
func (d *Defaults) askLoop(ctx context.Context) {
	soon := 0
	for {
		up, changed := d.cfg.Up()
		again := askEvery
		if up {
			again = d.ask(ctx)
		}
		if soon > 0 {
			again = min(again, askSoon)
			soon--
		}
		select {
		case <-changed:
		case <-d.again:
		case <-d.refresh:
			soon = asksAfterChange
		case <-time.After(again):
		case <-ctx.Done():
			return
		}
	}
}

// ask reads the broker's settings, and returns the delay until the next read. On failure the cached settings stay.
func (d *Defaults) ask(ctx context.Context) (again time.Duration) {
	r, reportErr := d.askDynamic(ctx) // read first, so that the settings are at least as new as the report
	got, err := d.cfg.Ask(ctx)
	if err != nil {
		d.cfg.Logger.Debug("the broker does not return its settings", "error", err)
		switch known := d.State().Own != nil; {
		case !broker.IsPermanent(err) && !known:
			return askFirst
		case !broker.IsPermanent(err):
			return askSoon
		case known:
			return askEvery
		}
		got = map[string]string{synonyms.RetentionUnknown: "true"} // other configs fall back to Kafka's defaults
	}
	if d.noteReport(d.cfg.Self, d.withNodeSettings(got), r) {
		d.tell(ctx)
	}
	switch {
	case reportErr != nil:
		return askSoon
	case r != nil && d.restore(ctx, r.Dynamic):
		d.restores++
		return min(time.Duration(d.restores)*askSoon, askEvery)
	}
	d.restores = 0
	return askEvery
}

// askDynamic returns the local broker's report, nil without a catalog.
func (d *Defaults) askDynamic(ctx context.Context) (*report, error) {
	if d.cfg.Catalog == nil {
		return nil, nil
	}
	kept, _ := d.readCatalog()
	all, err := d.cfg.AskDynamic(ctx)
	if err != nil && !responded(err) {
		return nil, err
	}
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(name, _ string) bool { return !replicable(name) })
	return &report{Revision: kept.Revision, Dynamic: all}, nil
}

// responded says whether an error is a Kafka error code from the broker, and not a failure to reach it.
func responded(err error) bool {
	var code *broker.CodeError
	return errors.As(err, &code) || broker.IsPermanent(err)
}

func (d *Defaults) tellLoop(ctx context.Context) {
	for {
		d.tell(ctx)
		d.publish() // nodeTimeout may have passed, or members may have left
		pause := tellEvery
		if !d.State().Complete && d.awaitsNodes() {
			pause = tellSoon
		}
		if !watch.Pause(ctx, pause) {
			return
		}
	}
}

// awaitsNodes says whether the node still waits for unknown settings of other nodes.
func (d *Defaults) awaitsNodes() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.began) < nodeTimeout
}

// message is a request between nodes, and its response.
type message struct {
	Settings map[string]string `json:"settings"` // null: the broker has not responded yet; empty: it never will
	// Others are the other brokers' settings, for a node that was started after one of them
	// went down.
	Others map[int32]map[string]string `json:"others,omitempty"`
	Report *report                     `json:"report,omitempty"`

	Alter *broker.SettingsChange `json:"alter,omitempty"` // a change to make
	// Refused is the broker's error, with Kafka's code.
	Refused *broker.CodeError `json:"refused,omitempty"`
}

// tell exchanges the settings with every other node.
func (d *Defaults) tell(ctx context.Context) {
	raw, err := json.Marshal(d.ownMessage())
	if err != nil {
		d.cfg.Logger.Error("cannot encode the default settings of topics", "error", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(d.cfg.Nodes()), func(id int32) bool { return id == d.cfg.Self })
	_, errs := peercall.AskAll(others, func(id int32) (message, error) { return d.exchange(ctx, id, raw) })
	for id, err := range errs {
		d.cfg.Logger.Trace("a node does not return its broker's settings", "node", id, "error", err)
	}
}

// exchange sends an encoded message to a node, and stores the settings in its response.
func (d *Defaults) exchange(ctx context.Context, node int32, raw []byte) (message, error) {
	response, err := d.cfg.Call(ctx, node, raw)
	if err != nil {
		return message{}, err
	}
	return d.read(node, response)
}

// HandleCall serves another node's message. Any goroutine.
func (d *Defaults) HandleCall(ctx context.Context, from int32, payload []byte) ([]byte, error) {
	m, err := d.read(from, payload)
	if err != nil {
		return nil, err
	}
	response := d.ownMessage()
	if m.Alter != nil {
		err := d.alterHere(ctx, *m.Alter)
		if err != nil && !errors.As(err, &response.Refused) {
			return nil, err
		}
	}
	raw, err := json.Marshal(response)
	if err != nil {
		return nil, fmt.Errorf("encode the default settings of topics: %w", err)
	}
	return raw, nil
}

func (d *Defaults) read(from int32, payload []byte) (message, error) {
	var m message
	if err := json.Unmarshal(payload, &m); err != nil {
		return m, fmt.Errorf("read node %d's default settings of topics: %w", from, err)
	}
	if m.Settings != nil {
		d.noteReport(from, m.Settings, m.Report)
	}
	for _, id := range d.cfg.Nodes() {
		if settings := m.Others[id]; settings != nil && id != d.cfg.Self {
			d.noteRelayed(id, settings)
		}
	}
	return m, nil
}

// ownMessage returns the message with everything that this node knows.
func (d *Defaults) ownMessage() message {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := message{Settings: d.nodes[d.cfg.Self], Others: maps.Clone(d.nodes), Report: d.reports[d.cfg.Self]}
	delete(m.Others, d.cfg.Self)
	return m
}

// noteRelayed stores a node's settings as another node reports them, if none are known.
func (d *Defaults) noteRelayed(node int32, settings map[string]string) {
	d.mu.Lock()
	_, known := d.nodes[node]
	if !known {
		d.nodes[node] = settings
	}
	d.mu.Unlock()
	if !known {
		d.publish()
	}
}

// noteReport stores what a node reports of its broker, and says whether it is new. r may be nil.
func (d *Defaults) noteReport(node int32, settings map[string]string, r *report) bool {
	d.mu.Lock()
	old, known := d.nodes[node]
	changed := !known || !maps.Equal(old, settings) || !reflect.DeepEqual(d.reports[node], r)
	d.nodes[node] = settings
	d.reports[node] = r
	d.mu.Unlock()
	if changed {
		d.publish()
		watch.Signal(d.reported)
	}
	return changed
}

// publish sets a new state if something has changed.
func (d *Defaults) publish() {
	members := d.cfg.Nodes()
	brokers := d.brokers()
	d.mu.Lock()
	defer d.mu.Unlock()
	k := d.knowledge(members, brokers)
	s := &State{Nodes: k.nodes, OffsetsRetention: k.offsetsRetention()}
	for _, settings := range s.Nodes {
		s.RefusedCodecs |= kafkawire.ParseCodecs(settings[refusedCodecs])
	}
	s.DeletionDisabled = (k.kept.Bans|k.reportedBans())&fsm.BanTopicDeletion != 0
	if own, ok := d.nodes[d.cfg.Self]; ok {
		s.Own = maps.Clone(own)
		maps.DeleteFunc(s.Own, func(name, _ string) bool { return !isSetting(name) })
	}
	s.Merged, s.Deferred = k.defaults()
	all := !slices.ContainsFunc(brokers, func(id int32) bool { _, known := s.Nodes[id]; return !known })
	s.Complete = s.Own != nil && (d.caughtUp || d.cfg.Catalog == nil) && (all || len(s.Nodes) >= quorum.Majority(len(members)) && time.Since(d.began) > nodeTimeout)
	if !reflect.DeepEqual(d.state.Get(), s) {
		d.state.Set(s)
	}
}
