package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
	"lockstep/internal/sys/watch"
)

// adminTimeout is how long the broker may take for a change of a topic.
const adminTimeout = 15 * time.Second

// Admin administers the local broker. Safe for use by many goroutines.
//
// It has up to four connections, because a broker serves the requests of one connection in order. A request about the broker as a
// whole must not wait for thousands of topics, and a read must not wait for the broker's controller or for deleted segments.
type Admin struct {
	cfg    Config
	caller *caller // for requests about the broker as a whole
	logs   *Reader // its connection carries all reads about topics

	topicReads      topicReads
	topicWaits      topicWaits
	changes         *shared[topicChange, changeResults]
	recordDeletions *shared[partitionOffset, newLogStarts]
	connections     []*caller

	// Topics that wait for these facts about the broker share one request.
	offeredAPIs   coalesce.Queue[struct{}, *kmsg.ApiVersionsResponse]
	configNames   coalesce.Queue[struct{}, struct{}]
	topicDefaults coalesce.Queue[struct{}, map[string]string]

	keptOffsets    keptOffsets
	coordinatorLog coordinatorLog
	// permissive caches the permissive settings (topicconfig.go) under this broker's config names; nil until they are known.
	permissive atomic.Pointer[[]setting]
	// producerExpiry is a time.Duration; 0: unknown.
	producerExpiry atomic.Int64
}

// topicReads are the shared requests that describe topics.
type topicReads struct {
	metadata  *shared[string, describedTopics]
	configs   *shared[string, describedConfigs]
	producers *shared[topicPartitions, describedProducers]
	logDirs   *shared[topicPartitions, []describedLogDir]
}

// NewAdmin returns an Admin. Each connection is made by the first call that needs it.
func NewAdmin(cfg Config) *Admin {
	a := &Admin{cfg: cfg.WithDefaults(), logs: NewReader(cfg)}
	a.caller = newCaller(&a.cfg)
	changes := newCaller(&a.cfg)
	recordDeletions := newCaller(&a.cfg)
	a.connections = []*caller{a.caller, a.logs.caller, changes, recordDeletions}

	a.topicReads = topicReads{
		metadata:  newShared(a.logs.caller, topicsPerRequest, requestTopics),
		configs:   newShared(a.logs.caller, topicsPerRequest, requestTopicConfigs),
		producers: newShared(a.logs.caller, producerPartitionsPerRequest, requestProducers),
		logDirs:   newShared(a.logs.caller, partitionsPerRequest, requestLogDirs),
	}
	a.topicWaits = topicWaits{caller: a.logs.caller}
	a.changes = newSharedChanges(changes, reuseIfAlive, maxChangeRecords, requestChanges)
	a.recordDeletions = newSharedChanges(recordDeletions, reuseAndRepeat, deletionsPerRequest, requestRecordDeletions)

	a.offeredAPIs.Send = func(ctx context.Context, _ []struct{}) (*kmsg.ApiVersionsResponse, error) { return a.Offered(ctx) }
	a.configNames.Send = func(ctx context.Context, _ []struct{}) (struct{}, error) { return struct{}{}, a.LearnConfigNames(ctx) }
	a.topicDefaults.Send = func(ctx context.Context, _ []struct{}) (map[string]string, error) { return a.readTopicDefaults(ctx) }
	a.caller.queues = append(a.caller.queues, &a.offeredAPIs, &a.configNames, &a.topicDefaults)
	return a
}

// Close aborts the requests in progress and closes the connections. Idempotent.
func (a *Admin) Close() error {
	for _, c := range a.connections {
		c.close()
	}
	return nil
}

// ApiVersions asks the broker for its API versions over a new connection.
func (a *Admin) ApiVersions(ctx context.Context) ([]kmsg.ApiVersionsResponseApiKey, error) {
	resp, err := a.offeredAPIs.Do(ctx, struct{}{}, coalesce.Traits{})
	if err != nil {
		return nil, err
	}
	return slices.Clone(resp.ApiKeys), nil
}

// Describe returns which Kafka release the broker resembles, or "unknown". It is a
// guess from the API versions, for people to read.
func (a *Admin) Describe(ctx context.Context) (string, error) {
	resp, err := a.Offered(ctx)
	if err != nil {
		return "", err
	}
	return describe(resp), nil
}

// Offered returns the broker's whole response to ApiVersions, with its features.
func (a *Admin) Offered(ctx context.Context) (*kmsg.ApiVersionsResponse, error) {
	resp, err := apiVersionsRequest(0).RequestWith(ctx, once{a.caller})
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("ask for API versions: %w", err)
	}
	return resp, nil
}

// CreateTopic creates a topic with replication factor 1. The topic gets the
// permissive settings, with which a broker never refuses or rewrites a committed
// batch, and those of clientConfig that PassedOn allows. CreateTopic returns when the
// broker lists the topic and can append to every partition.
//
// If the broker does not know a setting, CreateTopic logs it and leaves it out. If the
// topic exists, the error is a *CodeError. After other errors it may exist, with fewer partitions.
func (a *Admin) CreateTopic(ctx context.Context, name string, partitions int32, clientConfig map[string]string) (TopicInfo, error) {
	if a.keptOffsets.has(name) {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, errKeptOffsets)
	}
	first, err := a.firstStep(ctx, partitions)
	if err != nil {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, err)
	}
	settings, err := a.withSettings(ctx, clientConfig, func(settings []setting) error {
		return a.createTopic(ctx, changeCreate, name, first, firstValues(settings))
	})
	if refusedConfig(err) {
		var accepted map[string]string
		if accepted, err = a.acceptedSettings(ctx, name, partitions, settings); err == nil {
			err = a.createTopic(ctx, changeCreate, name, first, accepted)
		}
	}
	if err != nil {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, err)
	}
	ctx, cancel := watch.WithGrace(ctx, checkGrace)
	defer cancel()
	info, err := a.awaitWritable(ctx, name, first)
	if err == nil && first < partitions {
		info, err = a.extendInSteps(ctx, name, first, partitions)
	}
	if err == nil {
		err = a.checkBeginsAtZero(ctx, info)
	}
	if err != nil {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, err)
	}
	return info, nil
}

func firstValues(settings []setting) map[string]string {
	values := make(map[string]string, len(settings))
	for _, s := range settings {
		values[s.name] = s.values[0]
	}
	return values
}

// refusedConfig reports whether the broker refused a setting rather than the topic.
func refusedConfig(err error) bool {
	return HasCode(err, kerr.InvalidConfig, kerr.InvalidRequest)
}

// acceptedSettings tests the settings one by one, with requests that only validate.
func (a *Admin) acceptedSettings(ctx context.Context, name string, partitions int32, settings []setting) (map[string]string, error) {
	accepted := make(map[string]string, len(settings))
	for _, s := range settings {
		switch value, err := a.acceptedValue(ctx, name, partitions, s); {
		case err == nil:
			accepted[s.name] = value
		case refusedConfig(err):
			a.cfg.Logger.Warn("broker refused a topic setting", "topic", name, "setting", s.name, "error", err)
		default:
			return nil, err
		}
	}
	return accepted, nil
}

// acceptedValue returns the first value of a setting that the broker accepts for a new topic.
func (a *Admin) acceptedValue(ctx context.Context, name string, partitions int32, s setting) (value string, err error) {
	for _, value = range s.values {
		err = a.createTopic(ctx, changeValidate, name, partitions, map[string]string{s.name: value})
		if !refusedConfig(err) {
			break
		}
	}
	return value, err
}

func (a *Admin) createTopic(ctx context.Context, kind changeKind, name string, partitions int32, config map[string]string) error {
	c := topicChange{kind: kind, name: name, partitions: partitions, config: make(map[string]*string, len(config))}
	for setting, value := range config {
		c.config[setting] = &value
	}
	return a.change(ctx, c)
}

// ExtendTopic raises the number of partitions to total. It returns when the broker can
// append to each. If the topic already has total partitions, nothing changes. If it has
// more, ExtendTopic returns an error.
func (a *Admin) ExtendTopic(ctx context.Context, name string, total int32) error {
	info, err := a.Topic(ctx, name)
	switch {
	case err != nil:
	case info.Partitions == total:
		_, err = a.awaitWritable(ctx, name, total)
	default:
		_, err = a.extendInSteps(ctx, name, info.Partitions, total)
	}
	if err != nil {
		return fmt.Errorf("extend topic %s to %d partitions: %w", name, total, err)
	}
	return nil
}

// DeleteTopic deletes a topic and returns when the broker no longer lists it. A topic
// that does not exist is success.
func (a *Admin) DeleteTopic(ctx context.Context, name string) error {
	// DeleteRecords names a topic only by its name. One whose caller has left must not reach the next topic of that name.
	err := a.recordDeletions.queue.AwaitAbandoned(ctx)
	if err == nil {
		err = a.change(ctx, topicChange{kind: changeDelete, name: name})
	}
	if err == nil {
		err = a.awaitGone(ctx, name)
	}
	if err != nil && !errors.Is(err, ErrNoTopic) {
		return fmt.Errorf("delete topic %s: %w", name, err)
	}
	return nil
}
