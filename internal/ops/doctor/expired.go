package doctor

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/progress"
)

// retentionBroker reports the topics' retention, and the age of their records.
type retentionBroker interface {
	IsApacheKafka(ctx context.Context) (bool, error)
	TopicSettings(ctx context.Context, topics, settings []string) (map[string]map[string]string, error)
	OffsetsBefore(ctx context.Context, partitions map[string]int32, before time.Time) (map[string]int64, error)
}

// expiredRecordsCheck reports the records that the broker still serves, and that the node will delete. Kafka deletes only whole
// segments, so applications may have come to rely on records that are past their retention.
func expiredRecordsCheck(b retentionBroker, topics []ScannedTopic) Check {
	return Check{"expired records", func(ctx context.Context) []Finding {
		if isKafka, err := b.IsApacheKafka(ctx); err == nil && !isKafka {
			return nil // other brokers may neither obey the retention that they report, nor search by time
		}
		expired, err := describeExpired(ctx, b, topics)
		if err != nil {
			return unknown("fix this error, then run doctor again", "the topics' retention was not checked: %v", err)
		}
		if len(expired) == 0 {
			return ok("no topic has records that are past its retention")
		}
		return []Finding{{Severity: Warning, What: "the migration deletes records that are past their retention: " + firstNames(expired),
			Why:  "Kafka keeps such records until it can delete their whole segment, but the node deletes them within minutes",
			Next: "if you need these records, raise retention.ms or retention.bytes of their topics before the migration"}}
	}}
}

func describeExpired(ctx context.Context, b retentionBroker, topics []ScannedTopic) (expired []string, err error) {
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
	}
	settings, err := b.TopicSettings(ctx, names, []string{kafkaconfig.CleanupPolicy, kafkaconfig.RetentionMs, kafkaconfig.RetentionBytes})
	if err != nil {
		return nil, err
	}

	byRetention := make(map[int64]map[string]int32) // topics with the same retention.ms share their requests
	for _, t := range topics {
		config := settings[t.Name]
		if !strings.Contains(config[kafkaconfig.CleanupPolicy], "delete") {
			continue
		}
		if limit, limited := retentionLimit(config[kafkaconfig.RetentionBytes]); limited && t.Bytes > limit {
			expired = append(expired, fmt.Sprintf("%s (whatever exceeds %s in a partition)", t.Name, progress.Bytes(limit)))
		}
		if ms, limited := retentionLimit(config[kafkaconfig.RetentionMs]); limited {
			if byRetention[ms] == nil {
				byRetention[ms] = make(map[string]int32)
			}
			byRetention[ms][t.Name] = int32(t.Partitions)
		}
	}

	for ms, partitions := range byRetention {
		counts, err := b.OffsetsBefore(ctx, partitions, time.UnixMilli(time.Now().UnixMilli()-ms))
		if err != nil {
			return nil, err
		}
		for name, count := range counts {
			if count > 0 {
				expired = append(expired, fmt.Sprintf("%s (up to %d)", name, count))
			}
		}
	}
	slices.Sort(expired)
	return expired, nil
}

// retentionLimit parses retention.ms or retention.bytes.
func retentionLimit(value string) (limit int64, limited bool) {
	limit, err := strconv.ParseInt(value, 10, 64)
	return limit, err == nil && limit >= 0
}
