package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
)

// testRetention is a value that no broker has by default.
const testRetention = "7654321"

// limitationsTimeout bounds Limitations. Kafka needs less than a second.
const limitationsTimeout = 30 * time.Second

var (
	noTopicCreation = "the broker refuses to create topics for lockstep"
	noTopicIDs      = Limitation{What: "topics have no ids",
		Effect: "if a topic is deleted and created again on the broker itself, lockstep does not notice"}
	noTopicConfig = Limitation{What: "the broker does not keep topic configurations",
		Effect: "retention, compaction and segment sizes on this broker are its own defaults"}
	noDeleteRecords = Limitation{What: "the broker does not delete records on request",
		Effect: "it applies retention by itself, and keeps records that were deleted with DeleteRecords; clients do not see them"}
	// NoDeletion is the limitation of a broker that keeps deleted topics.
	NoDeletion = Limitation{What: "deleted topics stay on the broker",
		Effect: "if a topic is deleted and created again, this node cannot serve it until an operator deletes the old one on the broker"}
)

// Limitations examines how the broker handles topics. It creates a topic for that and
// deletes it. Concurrent callers pass different suffixes. If the broker refuses a request
// or its response is malformed, that is a limitation. An error means: try again later.
func (a *Admin) Limitations(ctx context.Context, suffix string) ([]Limitation, error) {
	ctx, cancel := context.WithTimeout(ctx, limitationsTimeout)
	defer cancel()
	name := ScratchTopic + "-" + suffix
	stays, err := a.keepsDeleted(ctx, name) // a killed process may have left the topic
	if err != nil {
		return nil, err
	}
	var info TopicInfo
	if stays {
		info, err = a.Topic(ctx, name)
	}
	if !stays || errors.Is(err, ErrNoTopic) { // Kafka may refuse to delete a topic that it lacks
		info, err = a.CreateTopic(ctx, name, 1, map[string]string{kafkaconfig.RetentionMs: testRetention})
	}
	if IsPermanent(err) {
		return []Limitation{{What: noTopicCreation + ": " + err.Error(), Effect: "topics that it refuses in the same way are not replicated to it"}}, nil
	}
	if err != nil {
		return nil, err
	}
	var found []Limitation
	if info.UUID == [16]byte{} {
		found = append(found, noTopicIDs)
	}
	config, err := a.readSettings(ctx, kmsg.ConfigResourceTypeTopic, name, anySetting)
	if err != nil && !IsPermanent(err) {
		return nil, err
	}
	if config[kafkaconfig.RetentionMs] != testRetention {
		found = append(found, noTopicConfig)
	}
	// ErrPolicy is no limitation: it comes from the broker's default, and lockstep's topics set their own.
	if _, err := a.DeleteRecords(ctx, name, 0, 0); RefusesDeletion(err) && !errors.Is(err, ErrPolicy) {
		found = append(found, noDeleteRecords)
	}
	if !stays {
		stays, err = a.keepsDeleted(ctx, name)
	}
	if stays {
		return append(found, NoDeletion), err
	}
	if err != nil || info.UUID != [16]byte{} {
		return found, err
	}
	kept, err := a.keepsOffsets(ctx, name)
	if kept {
		found = append(found, keptOffsetsLimitation)
	}
	if IsPermanent(err) {
		return found, nil
	}
	return found, err
}

// DeletesByItself reports whether a broker with these limitations must keep applying retention itself.
func DeletesByItself(found []Limitation) bool {
	return slices.Contains(found, noTopicConfig) || KeepsDeletedRecords(found)
}

// KeepsDeletedRecords reports whether a broker with these limitations ignores DeleteRecords.
func KeepsDeletedRecords(found []Limitation) bool { return slices.Contains(found, noDeleteRecords) }

// deletionTimeout is how long a deleted topic may stay in the broker's metadata.
const deletionTimeout = 10 * time.Second

// keepsDeleted deletes a topic and reports whether the broker still has it.
func (a *Admin) keepsDeleted(ctx context.Context, name string) (bool, error) {
	within, cancel := context.WithTimeout(ctx, min(deletionTimeout, a.cfg.RequestTimeout))
	defer cancel()
	err := a.DeleteTopic(within, name)
	if err == nil || IsPermanent(err) {
		return err != nil, nil
	}
	// Not within.Err(): the deadline of the connection may fire a moment before the context's.
	if deadline, _ := within.Deadline(); time.Now().Before(deadline) {
		return false, err
	}
	_, err = a.Topic(ctx, name) // distinguishes a slow deletion from a broker that is down
	if errors.Is(err, ErrNoTopic) {
		return false, nil
	}
	return err == nil, err
}
