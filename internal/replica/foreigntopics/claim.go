package foreigntopics

import (
	"context"
	"slices"
	"strings"

	"lockstep/internal/broker"
)

// Claimed returns a topic that shows the broker to be part of a Lockstep cluster, "" if there is none. empty says that the
// broker has no topics. Until lockstep leave, every topic of a cluster has the settings of broker.HasPermissive, even an
// imported one that was never written to. If the broker does not store topic settings, the producer ids of the last batches
// decide; those remain after lockstep leave.
func (s *Scanner) Claimed(ctx context.Context) (topic string, empty bool, err error) {
	infos, err := s.b.Topics(ctx)
	if err != nil {
		return "", false, err
	}
	infos = slices.DeleteFunc(infos, func(t broker.TopicInfo) bool { return t.Internal })
	slices.SortFunc(infos, func(a, b broker.TopicInfo) int { return strings.Compare(a.Name, b.Name) })
	scratch, _ := s.b.OwnTopicConfig(ctx, broker.ScratchTopic) // on error, check both settings and producer ids
	for _, info := range infos {
		if claimed, err := s.claimed(ctx, info, broker.HasPermissive(scratch)); err != nil {
			return "", false, err
		} else if claimed {
			return info.Name, false, nil
		}
	}
	return "", len(infos) == 0, nil
}

func (s *Scanner) claimed(ctx context.Context, info broker.TopicInfo, keepsSettings bool) (bool, error) {
	own, err := s.b.OwnTopicConfig(ctx, info.Name)
	if marked := broker.HasPermissive(own); err != nil || marked || keepsSettings {
		return marked, err
	}
	t, err := bounds(ctx, s.b, s.self, info)
	if err != nil {
		return false, err
	}
	return s.Former(ctx, t)
}
