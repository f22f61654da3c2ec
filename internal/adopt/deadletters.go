package adopt

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/kafkaconfig/groupconfig"
)

// checkDeadLettersKnown refuses share groups whose rejected records an older node would drop without a dead letter.
func (a *Adopter) checkDeadLettersKnown(ctx context.Context, configs []consumers.GroupConfig) error {
	for _, config := range configs {
		if config.Set[groupconfig.DeadLetterTopic] != "" && !a.view.AwaitFeatureLevel(ctx, fsm.DeadLetterLevel) {
			return fmt.Errorf("%w: share group %.100q has a dead-letter topic, and not every node runs a build that writes to it; upgrade the others first",
				ErrNotAdoptable, config.Group)
		}
	}
	return nil
}

// checkDeadLettersWritten keeps a cluster from leaving while dead letters are due. No broker can be told of them.
func (a *Adopter) checkDeadLettersWritten() (err error) {
	for _, g := range a.node.Groups() {
		g.Read(func(s *fsm.Group) {
			for k, q := range s.SharePartitions.All() {
				if len(q.DeadLetters) > 0 && err == nil {
					err = fmt.Errorf("share group %.100q has unwritten dead letters: stop its members and try again; if they are stuck, lockstep status says why", k.Group)
				}
			}
		})
	}
	return err
}
