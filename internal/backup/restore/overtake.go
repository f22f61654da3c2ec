package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/internal/backup/archive"
	"lockstep/internal/kafkaconfig"
	"lockstep/kafkawire"
)

// This file keeps retention from overtaking the groups of a topic in use. By default, a consumer whose position has been deleted
// continues at the log end, so it would also skip records that it would have read without the restore.

var errOvertakesGroups = errors.New("retention may delete records at once that a group has to read, and the group would then skip to the log end")

// retentionRefusal returns nil if no group can lose its position as soon as the topic is restored.
func (p *Plan) retentionRefusal() error {
	if p.Merge == nil || !p.Merge.GroupsAreBehind || !p.Merge.MayExpire {
		return nil
	}
	return fmt.Errorf("%w: restore topic %s alone, with --topic-config retention.ms=-1 --topic-config retention.bytes=-1, and set its limits "+
		"again when the groups have caught up", errOvertakesGroups, p.Topics[0].Name)
}

// mayExpire errs towards yes, which ExpiredBytes does not. The headers have neither the size of each partition, nor the oldest
// timestamp of a frame. first is the topic's first frame, which has its oldest records.
func (t *Topic) mayExpire(ctx context.Context, a *archive.Archive, first sample, target Target) bool {
	limit := t.retention(kafkaconfig.RetentionBytes, target)
	if t.ExpiredBytes > 0 || limit >= 0 && t.Bytes > limit {
		return true
	}
	if first.bytes == 0 || t.retention(kafkaconfig.RetentionMs, target) < 0 {
		return false
	}

	batches := first.batches(ctx, a)
	if len(batches) == 0 { // the frame cannot be read now, so the age of its records is unknown
		return true
	}
	return slices.ContainsFunc(batches, func(b kafkawire.Batch) bool { return t.hasExpired(b.MaxTimestamp(), target) })
}

// hasExpired reports whether retention.ms lets records with this timestamp be deleted.
func (t *Topic) hasExpired(timestampMs int64, target Target) bool {
	ms := t.retention(kafkaconfig.RetentionMs, target)
	return ms >= 0 && timestampMs > 0 && timestampMs < target.Now.UnixMilli()-ms
}
