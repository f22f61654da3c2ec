package apply

import (
	"context"
	"math"
	"reflect"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/saved"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// fetcher is embedded by the tests' own fetchers.
type fetcher = Fetcher

// wired is an applier with the components that a node connects to it. A test that sets up no copying or scrubbing has no peers.
type wired struct {
	*Applier
	Replicas
	*rebuild.Rebuilder

	awaitDefaults bool
	scrubs        bool
	scrubbing     sync.WaitGroup
}

func wire(cfg Config) *wired {
	never := func(uint32, uint64) bool { return false }
	setDefault(&cfg.OthersDurable, never)
	setDefault(&cfg.AnotherDurable, never)
	setDefault(&cfg.LagsAsFollower, func(uint32) bool { return false })
	setDefault(&cfg.Awaited, func(uint32) bool { return false })
	setDefault(&cfg.Away, func(fsm.TP) bool { return false })
	setDefault(&cfg.SpoolLimit, func(int64) int64 { return math.MaxInt64 })

	cfg.Notes = new(notes.Tables)
	a := New(cfg)
	setDefault(&a.cfg.CopySession, func(ctx context.Context, _ int) (Session, error) { return a.cfg.Broker.Session(ctx) })
	w := &wired{Applier: a, Replicas: a.Replicas()}
	local := &rebuild.Local{Notes: cfg.Notes, Replicas: a.Replicas(), Changes: a.Changes(), Log: a.log}
	w.Rebuilder = &rebuild.Rebuilder{Local: local, Context: a.ctx, Fetcher: repair.NewFetcher(a.ctx, repair.CopyConfig{Peers: nobody{}, Broker: readable(cfg.Broker)}, a.log)}
	a.fetcher = noPeers{}
	return w
}

func setDefault[F any](f *F, value F) {
	if reflect.ValueOf(*f).IsNil() {
		*f = value
	}
}

type readableBroker interface {
	repair.CopyBroker
	repair.ScrubBroker
}

// readable returns nil for a test that has no broker.
func readable(b Broker) readableBroker {
	all, _ := b.(readableBroker)
	return all
}

func (w *wired) Context() context.Context { return w.ctx }

func (w *wired) CopyFrom(cfg repair.CopyConfig) {
	cfg.Spooled = w.SpooledAbove
	w.Fetcher = repair.NewFetcher(w.ctx, cfg, w.log.Named("copy"))
	w.fetcher = w.Fetcher
}

func (w *wired) ScrubWith(cfg repair.ScrubConfig) {
	w.Scrubber = repair.NewScrubber(w.Local, cfg, w.log.Named("scrub"))
	w.scrubs = true
}

func (w *wired) SaveTo(store *saved.Store, b saved.Broker) {
	w.Saved = store
	w.Searched = b
	if peer, is := w.fetcher.(*peerBroker); is {
		w.ReadPeer = peer.ReadComplete
	}
}

func (w *wired) Open(logs map[uint32]Log) error {
	if err := context.Cause(w.ctx); err != nil {
		return w.Applier.Open(logs, nil, nil)
	}
	w.topics = topics.New(topics.Config{Self: 1, Broker: w.cfg.Broker, AwaitDefaults: w.awaitDefaults, Notes: w.notes.OfReplicas,
		Segments: w.cfg.Segments, Logger: w.log})
	w.Topics = w.topics
	w.Broker = w.cfg.Broker
	if err := w.notes.Open(w.cfg.DataDir); err != nil {
		return err
	}
	if err := w.topics.Open(w.ctx, w.notes.File); err != nil {
		return err
	}
	if !w.scrubs {
		w.Scrubber = repair.NewScrubber(w.Local, repair.ScrubConfig{Broker: readable(w.cfg.Broker)}, w.log)
	}
	_, copies := w.fetcher.(*repair.Fetcher)
	if err := w.Applier.Open(logs, w.fetcher, w.Scrubber); err != nil {
		return err
	}

	w.scrubbing.Go(func() { w.Scrubber.Run(w.ctx) })
	if copies && w.scrubs {
		w.scrubbing.Go(func() { w.Scrubber.RunKeys(w.ctx, w.Fetcher) })
		w.scrubbing.Go(func() { w.Scrubber.RunGaps(w.ctx, w.Fetcher) })
	}
	return nil
}

func (w *wired) Close() error {
	w.Applier.Close()
	w.scrubbing.Wait()
	if w.topics != nil {
		w.topics.Wait()
	}
	return w.notes.Close()
}

// Rebuild saves no records unless the test has called SaveTo.
func (w *wired) Rebuild(ctx context.Context, topic uint64, o rebuild.Options) error {
	o.Discard = o.Discard || w.Saved == nil
	return w.Rebuilder.Rebuild(ctx, topic, o)
}

func (w *wired) HandleCopy(ctx context.Context, payload []byte) ([]byte, error) {
	return w.Fetcher.Serve(ctx, payload, w.Source)
}

func (w *wired) CopyProgress() repair.CopyProgress { return w.Fetcher.Progress() }

func (w *wired) FreeEmptied(ctx context.Context, topic uint64, ends int64, within time.Duration) error {
	return w.topics.FreeEmptied(ctx, topic, ends, within, func() bool { return w.Emptied(topic) })
}

// nobody is a cluster without other nodes.
type nobody struct{ repair.Peers }

func (nobody) Sources(fsm.TP) []int32 { return nil }

// noPeers never copies or compares anything.
type noPeers struct{ *peerBroker }

func (noPeers) Fill(ctx context.Context, p repair.CopyTarget, _ int64, _ kafkawire.Batch, _ *fsm.Partition, _ func(int64, kafkawire.Batch) error) error {
	p.ShowCopyError("there is no peer's broker to copy it from")
	<-ctx.Done()
	return context.Cause(ctx)
}

func (noPeers) ProveKeys(ctx context.Context, _ repair.CopyTarget) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// Verified repeats Verify until a topic is read up to its present log ends, or the context ends.
func (w *wired) Verified(ctx context.Context, topic uint64) []repair.PartitionProof {
	var logs []repair.LogToVerify
	for _, replica := range w.Rebuilder.Replicas.OfTopic(topic) {
		if want := replica.Committed(); want != nil {
			logs = append(logs, repair.LogToVerify{TP: replica.TP(), End: want.NextOffset})
		}
	}

	for began := time.Now(); ; {
		proofs := w.Verify(ctx, repair.VerifyRequest{Waited: time.Since(began), Logs: logs}).Proofs[topic]
		pending := slices.ContainsFunc(proofs, func(p repair.PartitionProof) bool { return p.Pending })
		if !pending || !watch.Pause(ctx, 100*time.Millisecond) {
			return proofs
		}
	}
}
