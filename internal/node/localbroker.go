package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/broker/examine"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy/server"
)

// errUnhealthy ends the append connection if the broker fails its health check.
var errUnhealthy = errors.New("the broker does not respond to its health check")

// groupsTimeout is how long a restarted broker gets to make its group coordinator available.
const groupsTimeout = 2 * time.Minute

// shareReaders is how many partitions are read for share groups at the same time.
const shareReaders = 4

// lastBatchReaders is how many partitions read their last batch at the same time.
const lastBatchReaders = 4

// Back-off of readFeatures.
const (
	minFeaturesPause = time.Second
	maxFeaturesPause = time.Minute
)

// localBroker bundles all clients of the node's own broker, and caches what is known about that broker.
type localBroker struct {
	*broker.Admin
	*broker.Reader
	*logConnections
	cfg      broker.Config
	scans    *broker.Readers
	shares   *broker.Readers // for share groups, which never wait behind a copy or a scan
	lasts    *broker.Readers // for LastBatch
	space    *broker.Admin   // for disk usage requests, so that topic changes do not delay them
	health   *broker.Health
	examiner *examine.Examiner // owned by the health check's goroutine
	log      hclog.Logger

	network  brokerNetwork
	watchers struct {
		cancel context.CancelFunc
		wg     sync.WaitGroup
	}

	features    brokerFeatures
	profile     watch.Value[*broker.Profile]     // nil before the broker was up
	limitations watch.Value[[]broker.Limitation] // nil before they are known
	// limitationsOf is the profile for which limitations was computed. A replaced broker has a different profile.
	limitationsOf atomic.Pointer[broker.Profile]

	transactions transactionSupport
	auth         authorization
}

// brokerFeatures is what readFeatures has found.
type brokerFeatures struct {
	apis     watch.Value[[][3]int16] // key, lowest and highest version of each API
	metadata watch.Value[int16]      // its metadata.version
	isKafka  atomic.Bool             // false until the running broker is known to be Apache Kafka

	limitsBySettings atomic.Bool // see broker.Admin.LimitsBySettings; valid while isKafka is true
}

func newLocalBroker(cfg broker.Config) *localBroker {
	var b *localBroker
	cfg.RefusedCodecs = func() kafkawire.Codecs { return kafkawire.ParseCodecs(strings.Join(b.refusedCodecs(), ",")) }
	b = &localBroker{Admin: broker.NewAdmin(cfg), Reader: broker.NewReader(cfg), cfg: cfg, space: broker.NewAdmin(cfg), scans: broker.NewReaders(cfg, scanReaders),
		shares: broker.NewReaders(cfg, shareReaders), logConnections: newLogConnections(cfg), examiner: examine.New(cfg, examine.ByNode), log: cfg.Logger}
	b.auth.listings = broker.NewAdmin(cfg)
	b.auth.topics = newTopicList(b.auth.listings.Topics)
	b.lasts = broker.NewReaders(cfg, lastBatchReaders)
	b.transactions.examiner = examine.NewTransactions(cfg, examine.ByNode)
	b.health = broker.NewHealth(cfg, b.examine)
	return b
}

// Open starts to watch the broker, which need not run yet.
func (b *localBroker) Open() error {
	ctx, cancel := context.WithCancel(context.Background())
	b.watchers.cancel = cancel
	if err := b.health.Open(ctx); err != nil {
		return err
	}
	b.watchers.wg.Go(func() { b.watch(ctx) })
	b.watchers.wg.Go(func() { b.watchTransactions(ctx) })
	if b.auth.protections != nil {
		b.watchers.wg.Go(func() { b.auth.protections.Run(ctx) })
	}
	return nil
}

// Close closes every connection and returns when the goroutines have ended.
func (b *localBroker) Close() error {
	if b.watchers.cancel != nil {
		b.watchers.cancel()
	}
	b.watchers.wg.Wait()
	return errors.Join(b.health.Close(), b.logConnections.close(), b.Admin.Close(), b.Reader.Close(), b.scans.Close(), b.shares.Close(), b.lasts.Close(),
		b.space.Close(), b.auth.listings.Close())
}

// watch reads the broker's features and checks its settings whenever the broker comes up. A starting Kafka responds
// before it has loaded its own settings, so watch retries until it succeeds.
func (b *localBroker) watch(ctx context.Context) {
	pause := time.Duration(0) // 0: the broker has just come up
	probing := make(chan struct{}, 1)
	for {
		changed := b.health.Changed()
		var again <-chan time.Time
		if b.health.State().Up {
			first := pause == 0
			if first {
				b.auth.noAuthorizer.Store(false) // a response from before the restart may have come late
				b.prepareGroups(ctx)
			}
			err := b.readFeatures(ctx, changed)
			if first && err != nil {
				b.log.Warn("cannot read the broker's APIs and authorizer yet; until then the broker is asked about every client", "error", err)
			}
			if first || err == nil {
				b.checkSettings(ctx)
			}
			pause = min(max(2*pause, minFeaturesPause), maxFeaturesPause)
			if err != nil {
				again = time.After(pause)
			}
			if first {
				b.watchers.wg.Go(func() { b.findLimitations(ctx, probing) })
			}
		} else {
			// A hung connection would otherwise block for the whole request timeout.
			b.dropAppends(errUnhealthy)
		}
		select {
		case <-changed:
			pause = 0
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// examine probes the broker to choose the append mode. The health check calls it before it reports the broker as up.
func (b *localBroker) examine(ctx context.Context) error {
	b.auth.noAuthorizer.Store(false) // the broker may have restarted with another configuration
	b.features.isKafka.Store(false)
	p, err := b.examiner.Examine(ctx)
	if err != nil {
		return err
	}

	// The applier configures topics as soon as the broker is up. After a failure here, checkSettings asks again.
	if err := b.LearnConfigNames(ctx); err != nil {
		b.log.Debug("the broker's config names are not known yet", "error", err)
	}

	if w := b.auth.protections; w != nil { // no client may be sent here before this is known
		if err := w.Check(ctx); err != nil {
			return fmt.Errorf("read its settings: %w", err)
		}
	}

	changed := b.profile.Get() != p
	b.profile.Set(p)
	b.setAppendMode(p.AppendMode)
	if changed && p.Reason != "" {
		b.log.Warn("the broker differs from Kafka: see docs/reference/brokers.md", "append-mode", p.AppendMode, "reason", p.Reason, "effect", p.Effect)
	}
	if changed && len(p.RefusedCodecs) > 0 {
		b.log.Warn("the broker differs from Kafka: see docs/reference/brokers.md", "refused-codecs", p.RefusedCodecs)
	}
	return nil
}

func (b *localBroker) refusedCodecs() []string {
	if p := b.profile.Get(); p != nil {
		return p.RefusedCodecs
	}
	return nil
}

func (b *localBroker) readDefects() server.ReadDefects {
	if p := b.profile.Get(); p != nil {
		return server.ReadDefects(p.ReadDefects)
	}
	return server.ReadDefects{}
}

// findLimitations probes where the broker's handling of topics differs from Kafka's. It runs in the background.
// Probes take turns, because they use one topic, and that of a replaced broker may still be running.
func (b *localBroker) findLimitations(ctx context.Context, turn chan struct{}) {
	turn <- struct{}{}
	defer func() { <-turn }()

	profile := b.profile.Get()
	if b.limitationsOf.Load() == profile {
		return
	}

	found, err := b.Limitations(ctx, "node")
	if err != nil {
		b.log.Debug("the broker's handling of topics is not known yet", "error", err)
		return
	}
	if b.profile.Get() != profile { // the broker was replaced meanwhile; the new one is probed separately
		return
	}
	for _, l := range found {
		b.log.Warn("the broker differs from Kafka: see docs/reference/brokers.md", "limitation", l.What, "effect", l.Effect)
	}
	b.limitations.Set(append([]broker.Limitation{}, found...))
	b.limitationsOf.Store(profile)
}

// readFeatures asks the broker which APIs it offers and whether it has an authorizer.
func (b *localBroker) readFeatures(ctx context.Context, run <-chan struct{}) error {
	keys, err := b.ApiVersions(ctx)
	if err != nil {
		return fmt.Errorf("ask which APIs it offers: %w", err)
	}
	apis := make([][3]int16, 0, len(keys))
	for _, k := range keys {
		apis = append(apis, [3]int16{k.ApiKey, k.MinVersion, k.MaxVersion})
	}
	b.features.apis.Set(apis)
	level, err := b.MetadataVersion(ctx)
	if err != nil {
		return err
	}
	b.features.metadata.Set(level)
	if err := b.readAuthorizer(ctx, run); err != nil {
		return err
	}

	isKafka, err := b.IsApacheKafka(ctx)
	if _, refused := errors.AsType[*broker.CodeError](err); err != nil && !refused && !errors.Is(err, broker.ErrUnsupported) {
		return err
	}
	if isKafka {
		limits, err := b.LimitsBySettings(ctx)
		if err != nil {
			return err
		}
		b.features.limitsBySettings.Store(limits)
	}
	b.features.isKafka.Store(isKafka && !watch.Closed(run) && b.profile.Get().AppendMode == broker.Pipelined)
	return nil
}

// prepareGroups initializes the broker's own group coordinator, which is used after lockstep leave. It runs in the background,
// because a slow broker takes seconds to create __consumer_offsets.
func (b *localBroker) prepareGroups(ctx context.Context) {
	b.watchers.wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, groupsTimeout)
		defer cancel()
		if err := b.PrepareGroups(ctx); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			b.log.Warn("the broker itself cannot coordinate consumer groups yet", "error", err,
				"effect", "lockstep leave may fail to write their offsets to it",
				"next", "check offsets.topic.replication.factor=1 in its configuration file")
		}
	})
}

// checkSettings warns of the broker's settings that work against Lockstep.
func (b *localBroker) checkSettings(ctx context.Context) {
	warnings, err := b.CheckSettings(ctx)
	if err != nil {
		b.log.Warn("cannot check the broker's settings", "error", err)
	}
	for _, w := range warnings {
		b.log.Warn("broker setting", "warning", w)
	}
}

// MayAuthorize reports whether the broker may have an authorizer, in which case requests must be checked against it. While the
// broker is down, the result is false only if some broker of the cluster is known to have no authorizer and none is known to have
// one. The node can then still redirect clients to the other nodes.
func (b *localBroker) MayAuthorize(peers func() (with, without bool)) bool {
	if b.health.State().Up {
		return !b.auth.noAuthorizer.Load()
	}
	with, without := peers()
	if own := b.auth.authorizer.Get().Has; own != nil {
		with = with || *own
		without = without || b.auth.noAuthorizer.Load()
	}
	return with || !without
}

// WaitUp implements apply.Broker.
func (b *localBroker) WaitUp(ctx context.Context) error { return b.health.WaitUp(ctx) }

// LastBatch implements apply.Broker. Every partition asks when it connects, and clients wait for that. So these reads, which may
// need the broker's disk, run side by side, and no request for an offset queues behind them.
func (b *localBroker) LastBatch(ctx context.Context, topic string, partition int32, end int64) ([]byte, error) {
	return b.lasts.LastBatch(ctx, topic, partition, end)
}

// Session implements apply.Broker.
func (b *localBroker) Session(ctx context.Context) (apply.Session, error) {
	s, err := b.appender.Session(ctx)
	if err != nil {
		return nil, fmt.Errorf("open an append session: %w", err)
	}
	return s, nil
}

// Report returns what this node announces about its broker.
func (b *localBroker) Report() announce.BrokerReport {
	s := b.health.State()
	r := announce.BrokerReport{Up: s.Up, Since: s.Since, Error: s.Err, Fault: s.Fault, Kind: s.Kind, Authorizer: b.auth.authorizer.Get().Has, APIs: b.features.apis.Get(),
		AuthorizerSettings: b.auth.settings.Get(), MetadataVersion: b.features.metadata.Get(), ApacheKafka: b.features.isKafka.Load()}
	if known := b.profile.Get(); known != nil {
		p := *known
		p.Limitations = b.limitations.Get()
		p.Transactions = b.transactions.found.Get()
		r.Profile = &p
	}
	return b.withAddedProtections(r)
}

// offeredByAll intersects the API version ranges of all brokers. Every Fetch needs it, and brokers list their APIs in the order of
// their keys, so a search begins behind the last match.
func offeredByAll(brokers [][][3]int16) []kmsg.ApiVersionsResponseApiKey {
	if len(brokers) == 0 {
		return nil
	}
	out := make([]kmsg.ApiVersionsResponseApiKey, len(brokers[0]))
	for i, api := range brokers[0] {
		out[i].ApiKey = api[0]
		out[i].MinVersion = api[1]
		out[i].MaxVersion = api[2]
	}

	for _, apis := range brokers[1:] {
		next := 0
		for i := range out {
			k := &out[i]
			if next >= len(apis) || apis[next][0] != k.ApiKey {
				next = slices.IndexFunc(apis, func(a [3]int16) bool { return a[0] == k.ApiKey })
			}
			if next < 0 {
				k.MaxVersion = -1
			} else {
				k.MinVersion = max(k.MinVersion, apis[next][1])
				k.MaxVersion = min(k.MaxVersion, apis[next][2])
			}
			next++
		}
	}
	out = slices.DeleteFunc(out, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.MinVersion > k.MaxVersion })
	slices.SortFunc(out, func(a, b kmsg.ApiVersionsResponseApiKey) int { return int(a.ApiKey) - int(b.ApiKey) })
	return out
}
