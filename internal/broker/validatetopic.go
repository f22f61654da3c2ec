package broker

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
)

// ValidateTopic asks the broker whether CreateTopic would succeed, and creates nothing.
// If RefusesTopic is true for the error, the refusal is permanent: the request or the
// broker's rules must change.
func (a *Admin) ValidateTopic(ctx context.Context, name string, partitions int32, clientConfig map[string]string) error {
	if a.keptOffsets.has(name) {
		return errKeptOffsets
	}
	settings, err := a.withSettings(ctx, clientConfig, func(settings []setting) error {
		return a.createTopic(ctx, changeValidate, name, partitions, firstValues(settings))
	})
	if !refusedConfig(err) {
		return err
	}
	// CreateTopic leaves out settings that the broker refuses. That is an error if the client asked for the setting.
	accepted := make(map[string]string, len(settings))
	for _, s := range settings {
		switch value, err := a.acceptedValue(ctx, name, partitions, s); {
		case err == nil:
			accepted[s.name] = value
		case passedOn[s.name] || !refusedConfig(err):
			return err
		}
	}
	return a.createTopic(ctx, changeValidate, name, partitions, accepted)
}

// RefusesTopic reports whether a response to CreateTopics is a permanent refusal.
// TOPIC_ALREADY_EXISTS is not: the topic may be the requested one, or about to be
// deleted.
func RefusesTopic(err error) (*CodeError, bool) {
	code, _ := errors.AsType[*CodeError](err)
	return code, HasCode(err, kerr.InvalidTopicException, kerr.InvalidPartitions, kerr.InvalidConfig, kerr.InvalidRequest,
		kerr.PolicyViolation, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed)
}
