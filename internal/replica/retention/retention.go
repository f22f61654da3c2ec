package retention

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// Broker reads the local broker's logs. Any goroutine may call its methods.
type Broker interface {
	LogEnd(ctx context.Context, topic string, partition int32) (start, end int64, err error)
	ranger
}

// Applier is the applier. apply.Applier describes the methods.
type Applier interface {
	Served(tp fsm.TP) (end int64, serves bool)
	StartsAhead() map[fsm.TP]int64
	WhenStarted(tp fsm.TP, offset int64, fn func(error))
	AcceptStart(tp fsm.TP)
	QuarantineStart(tp fsm.TP, start int64, reason string)
	Emptied(topic uint64) bool
}

// Topics are the local broker's topics. topics.Keeper describes the methods.
type Topics interface {
	Compacted(topic uint64) bool
	FreeEmptied(ctx context.Context, topic uint64, ends int64, within time.Duration, idle func() bool) error
	SetBrokerDeletes(deletes bool)
	AwaitConfigured(ctx context.Context) error
}

// Copies is monitor.Monitor, which describes the methods.
type Copies interface {
	BeingCopied(tp fsm.TP) bool
	CopyAdvances(tp fsm.TP) bool
	DisksLast(d time.Duration) bool
}

// Proposer commits commands, and waits until this node's catalog is up to date.
type Proposer interface {
	Submit(ctx context.Context, group uint32, kind fsm.Kind, body any) (fsm.Result, error)
	CatalogCurrent(ctx context.Context) error
}

// Config of an Enforcer. Its functions may be called from any goroutine.
type Config struct {
	Self int32
	// CheckInterval is topics.retention_check_interval; 0: the brokers' log.retention.check.interval.ms.
	CheckInterval time.Duration
	// Defaults returns the settings of topics that do not set them; known is false at first.
	Defaults func() (all map[string]string, known bool)
	// DeleteByMs returns a time that a majority of the nodes agrees on. No record expires by this node's clock alone.
	DeleteByMs func() (ms int64, known bool)
	// Limitations are those of the local broker, nil until they are known.
	Limitations func() []broker.Limitation
	// Away reports whether a group is placed on other nodes.
	Away func(g *raftnode.Group) bool

	Copies   Copies
	Broker   Broker
	Applier  Applier
	Topics   Topics
	Peers    PeerLogs
	Proposer Proposer
	Logger   hclog.Logger
}

const (
	lookEvery = 250 * time.Millisecond
	// firstCheck is the longest wait for a check after the start, as in Kafka.
	firstCheck    = 30 * time.Second
	submitTimeout = 5 * time.Second
	// deletionTimeout bounds the wait for the local broker to delete one partition's records.
	deletionTimeout = time.Second
	// readsAtOnce is how many partitions' logs are read at the same time.
	readsAtOnce = 8
	// expiriesAtOnce is how many partitions of a Raft group are checked at the same time. They share Raft entries and broker requests.
	expiriesAtOnce = 64
)

// Enforcer applies retention on one node.
type Enforcer struct {
	cfg  Config
	log  hclog.Logger
	node *raftnode.Node

	handBack handBack
}

// New returns an Enforcer that does nothing until Run.
func New(cfg Config, n *raftnode.Node) *Enforcer {
	return &Enforcer{cfg: cfg, log: cfg.Logger.Named("retention"), node: n}
}

// Run enforces retention until ctx ends. The applier must be open.
func (e *Enforcer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, g := range e.node.Groups() {
		wg.Go(func() { (&leader{e: e, g: g, checked: time.Now()}).run(ctx) })
	}
	wg.Go(func() { e.reconcileLoop(ctx) })
	wg.Go(func() { e.emptiedLoop(ctx) })
	wg.Go(func() {
		for watch.Pause(ctx, lookEvery) {
			e.syncBrokerRetention(time.Now())
		}
	})
	wg.Wait()
}

// Findings returns the warnings for lockstep status. Any goroutine may call it.
func (e *Enforcer) Findings() (warnings []finding.Finding) {
	defaults, known := e.cfg.Defaults()
	limitations := e.cfg.Limitations()
	lacksDefault := known && defaults[kafkaconfig.RetentionMs] == ""
	if lacksDefault && limitations != nil && !broker.DeletesByItself(limitations) {
		warnings = append(warnings, finding.New(finding.TopicDefaults, "no broker reports its log.retention.ms, so topics without their own retention.ms keep their records for ever").
			WithNext("allow lockstep's user to describe the broker's configs"))
	}
	return warnings
}

// now returns the time of a check, without a group's clock.
func (e *Enforcer) now() moment {
	if ms, known := e.cfg.DeleteByMs(); known {
		return moment{wallMs: ms}
	}
	return moment{}
}

// checkInterval is the time between two checks for expired records.
func (e *Enforcer) checkInterval(defaults map[string]string) time.Duration {
	return cmp.Or(e.cfg.CheckInterval, brokersInterval(defaults))
}

func brokersInterval(defaults map[string]string) time.Duration {
	return time.Duration(min(number(synonyms.RetentionCheckInterval, kafkasCheckIntervalMs, defaults), maxCheckIntervalMs)) * time.Millisecond
}

func (e *Enforcer) submit(ctx context.Context, group uint32, kind fsm.Kind, body any) error {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	_, err := e.cfg.Proposer.Submit(ctx, group, kind, body)
	return err
}

// each calls do for all items, atOnce at a time, until ctx ends.
func each[T any](ctx context.Context, items []T, atOnce int, do func(T)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, atOnce)
	for _, item := range items {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		wg.Go(func() {
			defer func() { <-slots }()
			do(item)
		})
	}
}
