package retention

import (
	"strconv"
	"strings"

	"lockstep/internal/kafkaconfig"
	"lockstep/kafkawire"
)

// kafkasCheckIntervalMs is Kafka's default, for brokers that do not report theirs.
const kafkasCheckIntervalMs = 5 * 60 * 1000

// maxCheckIntervalMs keeps the interval within a time.Duration.
const maxCheckIntervalMs = 1 << 40

// limits are a topic's retention. Negative means unlimited.
type limits struct{ ms, bytes int64 }

// limitsOf returns the retention of a topic with its own settings and the brokers' defaults. A default that no broker reports
// counts as unlimited.
func limitsOf(own, defaults map[string]string) limits {
	if policy, set := setting(kafkaconfig.CleanupPolicy, own, defaults); set && !strings.Contains(policy, "delete") {
		return limits{-1, -1}
	}
	return limits{number(kafkaconfig.RetentionMs, -1, own, defaults), number(kafkaconfig.RetentionBytes, -1, own, defaults)}
}

func (l limits) none() bool { return l.ms < 0 && l.bytes < 0 }

// setting returns the value from the first source that has one.
func setting(name string, sources ...map[string]string) (value string, set bool) {
	for _, source := range sources {
		if value, set = source[name]; set {
			return value, true
		}
	}
	return "", false
}

// number parses a numeric setting. An unparsable value gives -1, unlimited.
func number(name string, unset int64, sources ...map[string]string) int64 {
	value, set := setting(name, sources...)
	if !set {
		return unset
	}
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// moment is the time of a check on both clocks.
type moment struct {
	wallMs  int64 // for records with timestamps; 0 while no majority of the nodes agrees on the time
	clockMs int64 // the Raft group's clock, for records without timestamps
}

// expired reports whether a timestamp is older than retention.ms.
func (l limits) expired(timestampMs int64, now moment) bool {
	return l.ms >= 0 && now.wallMs-timestampMs > l.ms
}

// untimedExpired reports whether the batches without timestamps in a span are older than retention.ms. See fsm.Span.UntimedMs.
func (l limits) untimedExpired(untimedMs int64, now moment) bool {
	return untimedMs == 0 || l.ms >= 0 && now.clockMs-untimedMs >= l.ms
}

// batchExpired reports whether a batch of a span is older than retention.ms.
func (l limits) batchExpired(b kafkawire.Batch, untimedMs int64, now moment) bool {
	switch {
	case l.ms < 0:
		return false
	case b.Count() == 0: // compaction removed its records
		return true
	case b.MaxTimestamp() < 0:
		return untimedMs > 0 && l.untimedExpired(untimedMs, now)
	}
	return l.expired(b.MaxTimestamp(), now)
}
