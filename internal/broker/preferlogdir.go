package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// PreferLogDir tells the broker in which log directory to create partitions that it does not have yet (KIP-113). It forgets
// that when it restarts. A partition that exists would be moved there.
func (a *Admin) PreferLogDir(ctx context.Context, dir, topic string, partitions []int32) error {
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{Dir: dir,
		Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: partitions}}}}
	resp, err := req.RequestWith(ctx, a.logs.caller)
	if err != nil {
		return fmt.Errorf("choose log directory %s: %w", dir, err)
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err := codeError(p.ErrorCode, nil)
			if err != nil && !HasCode(err, kerr.ReplicaNotAvailable, kerr.UnknownTopicOrPartition) {
				return fmt.Errorf("choose log directory %s: %w", dir, err)
			}
		}
	}
	return nil
}
