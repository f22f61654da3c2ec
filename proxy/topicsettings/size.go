package topicsettings

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// SizeLimit is the topic's setting for its largest batch.
const SizeLimit = "max.message.bytes"

// Met returns the size limit that a producer meets where a topic or a broker has this one.
func (e *Effective) Met(limit string) string {
	if e.exceeds(limit) {
		return strconv.Itoa(e.LargestBatch)
	}
	return limit
}

func (e *Effective) exceeds(limit string) bool {
	n, err := strconv.ParseInt(trim(limit), 10, 64)
	return err == nil && e.LargestBatch > 0 && n > int64(e.LargestBatch)
}

// CheckSize refuses a size limit that cannot hold. had is the topic's limit so far, if it has one:
// an adopted topic may keep a larger one while its other settings change.
func (e *Effective) CheckSize(config map[string]string, had string) *proxy.KafkaError {
	limit := config[SizeLimit]
	if !e.exceeds(limit) || limit == trim(had) {
		return nil
	}
	return proxy.Errorf(kerr.InvalidConfig, "topic setting %q: this node takes batches of at most %d bytes, not %s. "+
		"Set at most that, or raise raft.max_entry_bytes (up to 16MiB) and limits.max_frame_bytes on all nodes", SizeLimit, e.LargestBatch, limit)
}
