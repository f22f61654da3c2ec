package staging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
	"lockstep/internal/segment/loaded"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

var (
	// ErrUnusable means that the topic must be copied with Produce requests instead of segment files. Status gives the reason.
	ErrUnusable = errors.New("segment files cannot be used")
	// ErrLost means that the staged files are gone, or are no longer in the broker's directories. The next Stage starts over.
	ErrLost = errors.New("the staged segment files are gone")
)

// Key identifies the staged files of one topic.
type Key struct {
	Name  string `json:"name"`  // the broker's topic
	Owner string `json:"owner"` // what the files are staged for: "topic-<catalog id>" for a copy, or "restore-<id>"
}

// Broker is the local broker. Its methods are those of broker.Admin and broker.Reader.
type Broker interface {
	ApiVersions(ctx context.Context) ([]kmsg.ApiVersionsResponseApiKey, error)
	TopicDefaults(ctx context.Context) (map[string]string, error)
	LogDirs(ctx context.Context, topic string, partitions int32) ([]broker.LogDir, error)
	PreferLogDir(ctx context.Context, dir, topic string, partitions []int32) error

	Topic(ctx context.Context, name string) (broker.TopicInfo, error)
	CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error)
	ExtendTopic(ctx context.Context, name string, total int32) error
	DeleteTopic(ctx context.Context, name string) error

	LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error)
	StableOffset(ctx context.Context, topic string, partition int32) (int64, error)
}

// Health reports whether the broker is up, as broker.Health does. A broker that is up has broker.ScratchTopic.
type Health interface {
	State() broker.HealthState
	Changed() <-chan struct{}
}

// Config configures an Area.
type Config struct {
	Enabled bool     // recovery.write_segments; if false, the Area only removes leftovers and guards loaded folders
	DataDir string   // holds the manifests
	LogDirs []string // broker.log_dirs; without them, the paths that the broker reports
	Broker  Broker
	Health  Health // nil: the broker is always up
	Logger  hclog.Logger

	// RefusedCodecs is broker.Config.RefusedCodecs, and may be nil. The broker's cleaner must be able to read the files.
	RefusedCodecs func() kafkawire.Codecs
}

// Area manages the staged files of all topics. It is safe for concurrent use. A nil Area behaves like a disabled one, except that
// CreateTopic must not be called.
type Area struct {
	cfg    Config
	ctx    context.Context // ends at Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
	guard  *loaded.Guard

	defaults                  watch.Value[map[string]string] // the broker's topic defaults; nil: not read yet
	usability                 watch.Value[usability]         // set under mu
	loadedTopics, loadedBytes atomic.Int64
	directBuffers             atomic.Int32  // the number of buffers in use for direct I/O
	orphansScanned            atomic.Bool   // registerOrphans has succeeded
	diskSlots                 chan struct{} // one for each file operation in progress

	mu        sync.Mutex // guards the fields below, and is never held during I/O
	topics    map[Key]*Topic
	nameLocks map[string]chan struct{} // by topic name; closed when the name is unlocked
}

// Open reads the manifests of staged files, and starts the self-test of the broker, which need not be running yet. The Area works
// until ctx ends or Close is called.
func Open(ctx context.Context, cfg Config) (*Area, error) {
	cfg.Logger = cmp.Or(cfg.Logger, hclog.NewNullLogger())
	a := &Area{cfg: cfg, topics: make(map[Key]*Topic), nameLocks: make(map[string]chan struct{}), diskSlots: make(chan struct{}, diskSlots)}
	if err := a.readManifests(); err != nil {
		return nil, fmt.Errorf("read the manifests of staged segment files: %w", err)
	}

	a.ctx, a.cancel = context.WithCancel(ctx)
	a.guard = loaded.NewGuard(cfg.DataDir, cfg.LogDirs, cfg.Logger)
	a.wg.Go(func() { a.guard.Run(a.ctx) })
	a.wg.Go(a.watchBroker)
	return a, nil
}

// Close waits for the Area's goroutines to end. It keeps the staged files. Callers must close their Logs themselves.
func (a *Area) Close() error {
	if a != nil {
		a.cancel()
		a.wg.Wait()
	}
	return nil
}

// Keys returns the keys that have files or a manifest. Each owner must discard the keys that it no longer needs.
func (a *Area) Keys() (keys []Key) {
	if a == nil {
		return nil
	}

	for _, t := range a.topicsWhere(func(t *Topic) bool { return !t.ownedByArea() }) {
		keys = append(keys, t.key)
	}
	slices.SortFunc(keys, func(x, y Key) int { return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Owner, y.Owner)) })
	return keys
}

// ownedByArea reports whether no caller knows of the files, because they belong to the self-test or their manifest was lost.
func (t *Topic) ownedByArea() bool {
	return t.key.Owner == t.id || kafkawire.IsScratchTopic(t.key.Name)
}

func (a *Area) topic(key Key) *Topic {
	if a == nil {
		return nil
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	return a.topics[key]
}

func (a *Area) topicsWhere(wanted func(*Topic) bool) (found []*Topic) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for t := range maps.Values(a.topics) {
		if wanted(t) {
			found = append(found, t)
		}
	}
	return found
}

// lock gives the caller exclusive access to the folders and manifests of a topic name, for all owners.
func (a *Area) lock(ctx context.Context, name string) (unlock func(), err error) {
	released := make(chan struct{})
	for {
		a.mu.Lock()
		otherReleased, taken := a.nameLocks[name]
		if !taken {
			a.nameLocks[name] = released
		}
		a.mu.Unlock()
		if !taken {
			break
		}

		select {
		case <-otherReleased:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}

	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.nameLocks, name)
		close(released)
	}, nil
}
