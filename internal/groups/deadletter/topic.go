package deadletter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// Cluster is what dead letters need of a node. No ACL applies to its calls. Any goroutine may make them.
type Cluster interface {
	// BrokerSettings returns the settings of all brokers together.
	BrokerSettings() (all map[string]string, known bool)
	// Topic returns nil if there is no such topic.
	Topic(name string) *proxy.Topic
	// CreateTopic creates a topic with the default number of partitions.
	CreateTopic(ctx context.Context, name string, config map[string]string) error
	// Produce makes one attempt at the partition's leader, with acks=all. A refusal wraps an error of package kerr.
	Produce(ctx context.Context, topic string, partition int32, batch []byte) error
}

const (
	defaultPrefix = "dlq."
	// maxBatchBytes is what a call between nodes can carry. It holds on the leader too, so that all nodes write the same.
	maxBatchBytes = 16 << 20
)

// Topic is a topic that dead letters may be written to.
type Topic struct {
	cluster    Cluster
	name       string
	partitions int32
	compacted  bool
}

// Open checks that dead letters may go to a topic, and creates it if the brokers' settings say so. These checks are all
// that keeps a group's administrator from writing to other people's topics. An error names the next step.
func Open(ctx context.Context, c Cluster, name string) (*Topic, error) {
	settings, known := c.BrokerSettings()
	if !known {
		return nil, errors.New("the broker has not reported its settings: start it")
	}
	if err := checkName(name, settings); err != nil {
		return nil, err
	}

	if c.Topic(name) == nil && isTrue(settings[groupconfig.DeadLetterAutoCreate]) {
		config := map[string]string{kafkaconfig.DeadLetterEnable: "true", kafkaconfig.TimestampType: "CreateTime"}
		if err := c.CreateTopic(ctx, name, config); err != nil {
			return nil, fmt.Errorf("topic %s cannot be created: %w", name, err)
		}
	}

	t := c.Topic(name)
	switch {
	case t == nil || len(t.Partitions) == 0:
		return nil, fmt.Errorf("%w, or adopt or restore it", missing(name))
	case !isTrue(t.Config[kafkaconfig.DeadLetterEnable]):
		return nil, notAllowed(name)
	}

	policy := cmp.Or(t.Config[kafkaconfig.CleanupPolicy], settings[kafkaconfig.CleanupPolicy])
	return &Topic{cluster: c, name: name, partitions: int32(len(t.Partitions)), compacted: strings.Contains(policy, "compact")}, nil
}

// Obstacle foretells why dead letters for a topic would be stuck. config is nil if the topic does not exist.
func Obstacle(name string, settings, config map[string]string) error {
	switch err := checkName(name, settings); {
	case err != nil:
		return err
	case config == nil && isTrue(settings[groupconfig.DeadLetterAutoCreate]):
		return nil
	case config == nil:
		return missing(name)
	case !isTrue(config[kafkaconfig.DeadLetterEnable]):
		return notAllowed(name)
	case strings.Contains(config[kafkaconfig.CleanupPolicy], "compact"):
		return errors.New(nextStep(kerr.InvalidRecord))
	}
	return nil
}

func missing(name string) error {
	return fmt.Errorf("there is no topic %s: create it with %s=true", name, kafkaconfig.DeadLetterEnable)
}

func notAllowed(name string) error {
	return fmt.Errorf("topic %s does not allow them: set its config %s=true", name, kafkaconfig.DeadLetterEnable)
}

func checkName(name string, settings map[string]string) error {
	prefix, set := settings[groupconfig.DeadLetterPrefix]
	if !set {
		prefix = defaultPrefix
	}

	switch {
	case kafkawire.TopicNameProblem(name) != "" || kafkawire.IsInternalTopic(name) || strings.HasPrefix(name, "__"):
		return fmt.Errorf("no topic can have the name %.250q: change the group's %s", name, groupconfig.DeadLetterTopic)
	case !strings.HasPrefix(name, prefix):
		return fmt.Errorf("topic %s does not start with %.250q: change the group's %s, or the brokers' %s",
			name, prefix, groupconfig.DeadLetterTopic, groupconfig.DeadLetterPrefix)
	}
	return nil
}

func isTrue(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

// Write appends letters in their order, and returns how many are committed, also with an error. It removes the copy from a
// letter that is too large with it. Only the partition's leader can tell that, because it may compress the batch.
func (t *Topic) Write(ctx context.Context, from Source, letters []Letter, nowMs int64) (written int, err error) {
	most := len(letters)
	for written < len(letters) {
		rest := letters[written:]
		batch, n, err := batchOf(from, rest[:min(most, len(rest))], nowMs)
		if err != nil {
			return written, err
		}

		err = t.produce(ctx, from.Partition%t.partitions, batch)
		tooLarge := errors.Is(err, kerr.MessageTooLarge)
		switch first := &rest[0]; {
		case err == nil:
			written += n
			most = 2 * n
		case tooLarge && n > 1:
			most = n / 2
		case tooLarge && first.Copied:
			t.removeCopy(first)
		default:
			return written, fmt.Errorf("topic %s does not take them: %w: %s", t.name, err, nextStep(err))
		}
	}
	return written, nil
}

func (t *Topic) removeCopy(l *Letter) {
	l.Copied = false
	if t.compacted { // it needs the key, and a null value would be a tombstone
		l.Value = []byte{}
		return
	}
	l.Key = nil
	l.Value = nil
}

func (t *Topic) produce(ctx context.Context, partition int32, batch []byte) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(batch) > maxBatchBytes:
		return kerr.MessageTooLarge
	}
	return t.cluster.Produce(ctx, t.name, partition, batch)
}

func nextStep(refusal error) string {
	switch {
	case errors.Is(refusal, kerr.MessageTooLarge):
		return "raise its max.message.bytes"
	case errors.Is(refusal, kerr.InvalidRecord):
		return "a dead letter may have no key, so give the group a topic that is not compacted"
	case errors.Is(refusal, kerr.InvalidTimestamp):
		return "raise its limits for timestamps"
	}
	return "make sure that it accepts records with acks=all"
}
