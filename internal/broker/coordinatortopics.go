package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// coordinatorTopics are the topics that Kafka creates when a client first asks for a coordinator, with the least version of such a
// request and a key for it.
var coordinatorTopics = []struct {
	name, factorSetting string
	keyType             int8
	version             int16
	key                 string
}{
	{"__consumer_offsets", "offsets.topic.replication.factor", 0, 4, probeGroup},
	{"__transaction_state", "transaction.state.log.replication.factor", 1, 4, kafkawire.ApplierTransactionalID},
	{"__share_group_state", "share.coordinator.state.topic.replication.factor", 2, 6, probeGroup + ":AAAAAAAAAAAAAAAAAAAAAQ:0"},
}

// CreateCoordinatorTopics returns when the broker has all those topics that it could create by itself. They must exist before the
// node's leader endpoint registers, because Kafka gives them no explicit replicas. settings are the broker's.
func (a *Admin) CreateCoordinatorTopics(ctx context.Context, settings map[string]string) error {
	for _, t := range coordinatorTopics {
		if settings[t.factorSetting] != "1" {
			continue
		}
		req := &kmsg.FindCoordinatorRequest{Version: t.version, CoordinatorType: t.keyType, CoordinatorKeys: []string{t.key}}
		err := await(ctx, func() (bool, error) {
			if _, err := a.coordinatorTopic(ctx, t.name); !errors.Is(err, ErrNoTopic) {
				return err == nil, err
			}
			resp, err := callInVersion[*kmsg.FindCoordinatorResponse](ctx, &a.cfg, req)
			if err != nil || len(resp.Coordinators) != 1 {
				return false, cmp.Or(err, ErrMalformed)
			}
			return false, codeError(resp.Coordinators[0].ErrorCode, resp.Coordinators[0].ErrorMessage)
		})
		hasNoSuchCoordinator := errors.Is(err, ErrUnsupported) || HasCode(err, kerr.InvalidRequest)
		if err != nil && !hasNoSuchCoordinator {
			return fmt.Errorf("make the broker create %s: %w", t.name, err)
		}
	}
	return nil
}
